package nameserver

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// serverOfBank may only register the name bank.
type serverOfBank struct{ Guard }

func (serverOfBank) Check(_ context.Context, action, name string) error {
	if action == registerAction && name == "bank" {
		return nil
	}
	return python.PermissionError.New("may not %s:%s", action, name)
}

func (g serverOfBank) Allowed(ctx context.Context, action string) (func(string) bool, error) {
	return func(name string) bool { return g.Check(ctx, action, name) == nil }, nil
}

func TestServerThatLooksForItselfIsNoDeniedCaller(t *testing.T) {
	t.Parallel()
	s := NewServer(nil, ServerOptions{Guard: serverOfBank{}})
	var denied []string
	s.callers.Denied = func(_ context.Context, name string) { denied = append(denied, name) }
	for _, name := range []string{"bank", "shop"} {
		if _, err := s.members(t.Context(), []any{name}); !errors.Is(err, python.PermissionError) {
			t.Errorf("%s: got %v, want a denial", name, err)
		}
	}
	if !slices.Equal(denied, []string{"shop"}) {
		t.Errorf("got denied calls of %q, want only one of shop", denied)
	}
}
