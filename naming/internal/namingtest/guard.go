package namingtest

import (
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Guard allows what it lists, such as "register:bank".
type Guard []string

func (g *Guard) Allowed(_ context.Context, action string) (func(name string) bool, error) {
	return func(name string) bool { return slices.Contains(*g, action+":"+name) }, nil
}

func (g *Guard) Check(_ context.Context, action, name string) error {
	if slices.Contains(*g, action+":"+name) {
		return nil
	}
	return python.PermissionError.New("may not %s:%s", action, name)
}

func (g *Guard) Explain(context.Context, string, string) (bool, string) { return false, "" }

func (g *Guard) CheckRules(context.Context, string) error { return nil }

// GuardWithoutRules does not know the ACL yet, like a node that has just joined.
type GuardWithoutRules struct{ Guard }

func (*GuardWithoutRules) Allowed(context.Context, string) (func(name string) bool, error) {
	return nil, python.ConnectionClosedError.New("no rules yet")
}
