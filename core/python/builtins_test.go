package python_test

import (
	"errors"
	"math/big"
	"reflect"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestTruth(t *testing.T) {
	t.Parallel()
	for want, values := range map[bool][]any{
		false: {nil, false, int64(0), 0.0, 0i, new(big.Int), "", []byte{}, []any{}, python.Tuple{}, python.Set{}, python.Dict{}, map[string]any{}},
		true:  {true, int64(-1), 0.5, 1i, big.NewInt(1), "0", []byte{0}, []any{nil}, python.FrozenSet{""}, python.Dict{{}}, python.URI{}},
	} {
		for _, v := range values {
			if got := python.Truth(v); got != want {
				t.Errorf("Truth(%#v): got %t, want %t", v, got, want)
			}
		}
	}
}

// The texts are those of set(v) in CPython 3.11.
func TestMembers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		v    any
		want []any
		text string
	}{
		{v: python.Tuple{"a", "a"}, want: []any{"a", "a"}},
		{v: python.Set{"a"}, want: []any{"a"}},
		{v: []byte{7}, want: []any{int64(7)}},
		{v: map[string]any{"a": []any{}}, want: []any{"a"}},
		{v: python.Dict{{Key: true}}, want: []any{true}},
		{v: nil, text: "'NoneType' object is not iterable"},
		{v: python.URI{}, text: "'URI' object is not iterable"},
		{v: []any{"a", []any{}}, text: "unhashable type: 'list'"},
	} {
		got, err := python.Members(c.v)
		text := ""
		if errors.Is(err, python.TypeError) {
			text = python.ExceptionOf(err).Text()
		}
		if !reflect.DeepEqual(got, c.want) || text != c.text {
			t.Errorf("Members(%#v): got %v, %v, want %v, %q", c.v, got, err, c.want, c.text)
		}
	}
}
