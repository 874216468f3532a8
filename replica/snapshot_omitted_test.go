package replica

import (
	"encoding/json"
	"strings"
	"testing"
)

// unrestorable makes a test fail if the check calls Restore, which would change the object.
type unrestorable struct{}

func (unrestorable) Restore([]byte) error { panic("the check has called Restore") }

type orderBook struct {
	unrestorable
	Orders any
	nextID int
	encode func(any) ([]byte, error)
}

func (b *orderBook) Snapshot() ([]byte, error) { return b.encode(b) }

type savesNothing struct {
	unrestorable
	orders map[int]string
}

func (s *savesNothing) Snapshot() ([]byte, error) { return json.Marshal(Object(s)) }

type savesItsMap savesNothing

func (s *savesItsMap) Snapshot() ([]byte, error) { return json.Marshal(s.orders) }

type panicsAsJSON struct{}

func (panicsAsJSON) MarshalJSON() ([]byte, error) { panic("not for JSON") }

func TestOmittedFieldsAreRefused(t *testing.T) {
	t.Parallel()
	indented := func(v any) ([]byte, error) { return json.MarshalIndent(v, "", " ") }
	own := func(v any) ([]byte, error) { return json.Marshal(v.(*orderBook).nextID) }
	for name, tt := range map[string]struct {
		object Object
		want   string
	}{
		"plain JSON":            {&orderBook{encode: json.Marshal}, "nextID"},
		"indented JSON":         {&orderBook{encode: indented}, "nextID"},
		"no exported field":     {&savesNothing{orders: map[int]string{}}, "orders"},
		"an empty map is saved": {&savesItsMap{orders: map[int]string{}}, ""},
		"its own encoding":      {&orderBook{encode: own}, ""},
		"json.Marshal fails":    {&orderBook{encode: own, Orders: make(chan int)}, ""},
		"json.Marshal panics":   {&orderBook{encode: own, Orders: panicsAsJSON{}}, ""},
		"Snapshot panics":       {&orderBook{}, ""},
	} {
		err := newState(tt.object, nil, nil).checkOmittedFields()
		isRefused := err != nil && strings.Contains(err.Error(), "leaves out "+tt.want+",")
		if isRightlyAccepted := err == nil && tt.want == ""; !isRefused && !isRightlyAccepted {
			t.Errorf("%s: got %v, want the fields %q", name, err, tt.want)
		}
	}
}
