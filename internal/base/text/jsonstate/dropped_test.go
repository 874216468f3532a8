//lint:file-ignore U1000 Only reflection reads the fields of these types.

package jsonstate

import (
	"fmt"
	"reflect"
	"testing"
)

func TestDroppedPathsHaveNoData(t *testing.T) {
	t.Parallel()
	type (
		savesItsMap struct{ accounts map[string]Base }
		savesCopies struct {
			accounts map[string]Base
			nextID   int
		}
	)
	for _, tt := range []struct {
		object           any
		saved, got, want string
	}{
		{&savesItsMap{}, `{"ann":{"ID":1,"Note":"a"}}`, `{"ann":{"ID":1}}`, "[Note]"},
		{&savesItsMap{}, `{"ann":{"ID":1},"joe":{}}`, `{"ann":{"ID":1}}`, "[.]"},
		{&savesCopies{}, `{"next_id":1,"accounts":{"ann":{"ID":1,"Note":"a"}}}`, `{"next_id":0,"accounts":{"ann":{"ID":1}}}`, "[accounts.Note next_id]"},
		{&savesCopies{}, `{"next_id":1,"other":{"ann":1}}`, `{"next_id":1,"other":{"joe":1}}`, "[other]"},
		{&savesCopies{}, `{"ann":[1,2]}`, `{"ann":[1]}`, "[.]"},
		{&savesCopies{}, `not JSON`, `{}`, "[]"},
	} {
		var paths []string
		ignoresItsInput := func([]byte) ([]byte, error) { return []byte(tt.got), nil }
		for _, loss := range Dropped(reflect.TypeOf(tt.object), []byte(tt.saved), []byte(tt.got), ignoresItsInput) {
			paths = append(paths, loss.Path)
		}
		if got := fmt.Sprint(paths); got != tt.want {
			t.Errorf("%s becomes %s: got %s, want %s", tt.saved, tt.got, got, tt.want)
		}
	}
}
