package nameserver

import (
	"errors"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

func TestTransactArguments(t *testing.T) {
	t.Parallel()
	s := newSubject()
	for _, args := range [][]any{
		{1, []any{}}, {[]any{1}, []any{}}, {[]any{[]any{"name", "a"}}, []any{}}, {[]any{[]any{"x", "a", 1}}, []any{}}, {[]any{[]any{"name", 1, 1}}, []any{}},
		{[]any{[]any{"name", "a", -1}}, []any{}}, {[]any{}, []any{[]any{}}}, {[]any{}, []any{[]any{[]any{}}}}, {[]any{}, []any{[]any{"register", "a"}}},
		{[]any{}, []any{[]any{"remove", 1}}}, {[]any{}, []any{[]any{"remove", protocol.ObjectID}}}, {[]any{}, []any{[]any{"register", "a", 1, nil}}},
		{[]any{}, []any{[]any{"register", "a", uriA, 1}}}, {[]any{}, []any{}, 1}, {[]any{}, []any{[]any{python.Tuple{"remove"}, "a"}}},
	} {
		if _, err := s.call(t, "transact", args...); !errors.Is(err, python.ValueError) && !errors.Is(err, python.TypeError) && !errors.Is(err, python.NamingError) {
			t.Errorf("transact%v: got %v, want a ValueError or TypeError", args, err)
		}
	}
}
