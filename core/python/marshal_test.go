package python_test

import (
	"reflect"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestMarshalReadsFrozenDict(t *testing.T) {
	t.Parallel()
	// f = frozendict(a=1); marshal.dumps([f, f]) on Python 3.15
	got, err := python.Marshal{}.ParseValue([]byte("[\x02\x00\x00\x00\xfd\xda\x01a\xe9\x01\x00\x00\x000r\x00\x00\x00\x00"))
	f := map[string]any{"a": int64(1)}
	if want := []any{f, f}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}
