package failover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

var errUnavailable = core.Unavailable(errors.New("no database"))

// joinUnavailable adds n members that share one unavailable worker.
func (g *simGroup) joinUnavailable(n int, opts expose.Options) *simWorker {
	w := &simWorker{err: errUnavailable}
	for i := range n {
		g.joinWith(fmt.Sprint("10.0.0.", i+1), w, opts)
	}
	return w
}

func expectRefusal(t *testing.T, err error, w *simWorker, runs int32) {
	t.Helper()
	isRefusal := core.OutcomeOf(err) == core.CallNotExecuted && strings.Contains(err.Error(), "the member is unavailable: no database")
	if !isRefusal || !errors.Is(err, builtinTimeout) || w.runs.Load() != runs {
		t.Errorf("got %v after %d runs, want a refusal after %d", err, w.runs.Load(), runs)
	}
}

func TestUnavailableMemberFailsNoCall(t *testing.T) {
	t.Parallel()
	for name, contract := range map[string]expose.Contract{"plain": expose.Plain, "once": expose.Once, "read-only": expose.ReadOnly} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				opts := expose.Options{Contracts: map[string]expose.Contract{"work": contract}}
				broken, healthy := g.joinUnavailable(1, opts), new(simWorker)
				g.joinWith("10.0.0.9", healthy, opts)
				p := g.proxyWith(Options{NoHedging: true})
				for range 200 {
					g.must(p.Call(t.Context(), "work", nil, 0))
				}
				if refused := broken.runs.Load(); refused == 0 || refused > 30 || healthy.runs.Load() != 200 {
					t.Errorf("200 calls ran %d times, and %d went to the unavailable member", healthy.runs.Load(), refused)
				}
			})
		})
	}
}

func TestAllMembersAreUnavailable(t *testing.T) {
	t.Parallel()
	for members, asked := range map[int]int32{1: 1, 3: 3, 8: 5} {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				w := g.joinUnavailable(members, expose.Options{})
				err := g.proxy(false).Call(t.Context(), "work", nil, 0)
				callError(t, err, core.CallNotExecuted)
				expectRefusal(t, err, w, asked)
			})
		})
	}
}

func TestUnavailableMemberKeepsItsKeys(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		w := g.joinUnavailable(3, expose.Options{})
		expectRefusal(t, g.proxy(false).ByKey("joe").Call(t.Context(), "work", nil, 0), w, 1)
	})
}

func TestUnavailableHedgeDoesNotEndTheCall(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		opts := expose.Options{Contracts: map[string]expose.Contract{"work": expose.ReadOnly}}
		broken := g.joinUnavailable(1, opts)
		g.joinWith("10.0.0.9", new(simWorker), opts)
		p := g.proxyWith(Options{})
		for range 5 {
			before := broken.runs.Load()
			g.must(p.Call(t.Context(), "work", nil, 3))
			if asked := broken.runs.Load() - before; asked > 1 {
				t.Errorf("one call has asked the unavailable member %d times", asked)
			}
		}
	})
}

func TestLostRefusalComesFromTheReplyCache(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		opts := expose.Options{Contracts: map[string]expose.Contract{"work": expose.Once}}
		broken, healthy := g.joinUnavailable(1, opts), new(simWorker)
		g.joinWith("10.0.0.9", healthy, opts)
		time.AfterFunc(time.Second/2, func() { g.Reset(simnet.Path{From: "10.0.1.1", To: "10.0.0.1"}) })
		g.must(g.proxyWith(Options{Pick: PickInOrder}).Call(t.Context(), "work", nil, 1))
		if broken.runs.Load() != 1 || healthy.runs.Load() != 1 {
			t.Errorf("the members got the call %d and %d times, want once each", broken.runs.Load(), healthy.runs.Load())
		}
	})
}

func TestRouterLeavesUnavailableMember(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		w := g.joinUnavailable(3, expose.Options{})
		work := g.route(expose.Plain)
		expectRefusal(t, work(0), w, 3)
		g.joinWith("10.0.0.9", new(simWorker), expose.Options{})
		pass(time.Minute)
		for range 20 {
			g.must(work(0))
		}
	})
}

func TestRouterKeepsSessionAtUnavailableMember(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		w := &simWorker{err: errUnavailable}
		sessions := &expose.Factory{Like: w, Mode: expose.InstanceSession, New: func(context.Context) (any, error) { return w, nil }}
		g.joinWith("10.0.0.1", sessions, expose.Options{})
		g.joinWith("10.0.0.2", sessions, expose.Options{})
		expectRefusal(t, g.route(expose.Plain)(0), w, 1)
	})
}

func TestGroupProxyBehindRouterMakesNoRetryStorm(t *testing.T) {
	t.Parallel()
	for plain, asked := range map[bool]int32{true: 3, false: 1} { // The router does not see multiplexed calls.
		t.Run(fmt.Sprint("plain ", plain), func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				w := g.joinUnavailable(3, expose.Options{})
				dial := g.Start("10.0.1.1").Dial
				r := NewRouter(g, Options{Proxy: core.ProxyOptions{Dial: dial}})
				node := g.serve("10.0.1.2", core.DaemonOptions{Forward: r.Forward}).URI("workers")
				p := New("workers", Static(node), Options{Proxy: core.ProxyOptions{Dial: dial, Plain: plain}})
				defer p.Close()
				expectRefusal(t, p.Call(t.Context(), "work", nil, 0), w, asked)
			})
		})
	}
}
