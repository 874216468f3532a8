package failover

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// inZones returns a group whose members are each in a zone of their own name.
func inZones(n int, contract expose.Contract, behave func(context.Context, string) error) *fakeGroup {
	g := groupOf(n, contract, behave)
	for i := range g.group.Members {
		g.group.Members[i].Zone = g.group.Members[i].ID
	}
	return g
}

func TestSlowCallLeavesZoneAtHalfTime(t *testing.T) {
	t.Parallel()
	const slow = 8 * time.Second
	for name, tt := range map[string]struct {
		contract expose.Contract
		opts     Options
		far      func(context.Context, string) error
		took     time.Duration
		calls    int
	}{
		"read-only":        {expose.ReadOnly, Options{}, answer, 5 * time.Second, 2},
		"a deadline":       {expose.ReadOnly.Within(9 * time.Second), Options{}, answer, 4500 * time.Millisecond, 2},
		"the hedge raises": {expose.ReadOnly, Options{}, raise(errBroken), slow, 2},
		"the hedge fails":  {expose.ReadOnly, Options{}, cutOff, slow, 2},
		"idempotent":       {expose.Idempotent, Options{}, answer, slow, 1},
		"no hedging":       {expose.ReadOnly, Options{NoHedging: true}, answer, slow, 1},
		"a policy":         {expose.ReadOnly, Options{Pick: PickInOrder}, answer, slow, 1},
		"no timeout":       {expose.ReadOnly, Options{CallTimeout: -1}, answer, slow, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := inZones(3, tt.contract, tt.far)
				g.replica("a").set(takes(slow))
				tt.opts.Zone = "a"
				p := g.proxy(t, tt.opts)
				took := elapsed(func() { mustCall(t, p, "work") })
				if called := g.called(); took != tt.took || len(called) != tt.calls {
					t.Errorf("called %q in %v, want %d members in %v", called, took, tt.calls, tt.took)
				}
			})
		})
	}
}

func TestSlowCallByKeyStaysAtHalfTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := inZones(3, expose.ReadOnly, takes(8*time.Second))
		err := g.proxy(t, Options{Zone: "a"}).ByKey("joe").Call(t.Context(), "work", nil)
		if called := g.called(); err != nil || len(called) != 1 {
			t.Errorf("got %v from %q, want a result from one member", err, called)
		}
	})
}

func TestHungCallTimesOutIfItsHedgeRaises(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := inZones(2, expose.ReadOnly, raise(errBroken))
		g.replica("a").set(takes(time.Hour))
		err := g.proxy(t, Options{Zone: "a"}).Call(t.Context(), "work", nil)
		if callError(t, err, core.CallUnknown); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestShortSecondAttemptEjectsNoHealthyMember(t *testing.T) {
	t.Parallel()
	killed := func(ctx context.Context, method string) error {
		if method == "work" {
			time.Sleep(time.Second)
		}
		return cutOff(ctx, method)
	}
	for name, first := range map[string]func(context.Context, string) error{"frozen": hang, "killed": killed} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := groupOf(2, expose.ReadOnly, takes(3*time.Second))
				g.replica("a").set(first)
				events := newRecorder()
				p := g.proxy(t, Options{Pick: PickInOrder, CallTimeout: 3500 * time.Millisecond, Observer: events})
				callError(t, p.Call(t.Context(), "work", nil), core.CallUnknown)
				synctest.Wait()
				if called := g.called(); len(called) != 2 || events.events[EventEjected] != 1 {
					t.Errorf("called %q and ejected %d, want both members and one ejection", called, events.events[EventEjected])
				}
			})
		})
	}
}
