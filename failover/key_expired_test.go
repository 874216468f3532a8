package failover

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

func TestExpiredKeyIsUnknownOutcome(t *testing.T) {
	if c := classify(errcode.ErrKeyExpired); c.outcome != core.CallUnknown || c.retryable || c.fault {
		t.Errorf("classified as %+v", c)
	}
	if got := core.OutcomeOf(errcode.ErrKeyExpired); got != core.CallUnknown {
		t.Errorf("outcome %v", got)
	}
}

func TestCallWithExpiredKeyMayHaveRun(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]func(context.Context, string) error{"first attempt": raise(errcode.ErrKeyExpired), "retry": refuse, "backup": hang} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGroup("a", "b")
				g.replica("a").set(first)
				g.replica("b").set(raise(errcode.ErrKeyExpired))
				p := g.proxy(t, Options{Pick: PickInOrder, Contracts: map[string]expose.Contract{"deposit": expose.Idempotent}})
				if err := p.Call(t.Context(), "deposit", nil); core.OutcomeOf(err) != core.CallUnknown {
					t.Errorf("got %v, want an unknown outcome", err)
				}
			})
		})
	}
}
