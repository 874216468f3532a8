package failover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

func TestHedgeAfter(t *testing.T) {
	t.Parallel()
	type turns = []func(context.Context, string) error
	const ms, slow = time.Millisecond, 4 * time.Second
	for name, tt := range map[string]struct {
		contract expose.Contract
		opts     Options
		turns    turns
		asked    int
		took     time.Duration
		err      error
	}{
		"read-only":         {expose.ReadOnly, Options{HedgeAfter: 50 * ms}, turns{takes(slow), answer}, 2, 50 * ms, nil},
		"a long delay":      {expose.ReadOnly, Options{HedgeAfter: 1100 * ms}, turns{takes(slow), answer}, 2, 1100 * ms, nil},
		"in time":           {expose.ReadOnly, Options{HedgeAfter: 3 * time.Second}, turns{takes(2 * time.Second)}, 1, 2 * time.Second, nil},
		"hedged idempotent": {expose.Idempotent.Hedged(), Options{HedgeAfter: 50 * ms}, turns{takes(slow), answer}, 2, 50 * ms, nil},
		"idempotent":        {expose.Idempotent, Options{HedgeAfter: 50 * ms}, turns{takes(slow), answer}, 2, 750 * ms, nil},
		"numbered":          {expose.Numbered.Hedged(), Options{HedgeAfter: 50 * ms}, turns{takes(slow), answer}, 2, 750 * ms, nil},
		"plain":             {expose.Plain, Options{HedgeAfter: 50 * ms}, turns{takes(slow)}, 1, slow, nil},
		"the hedge raises":  {expose.ReadOnly, Options{HedgeAfter: 50 * ms}, turns{takes(slow), raise(errBroken)}, 2, slow, nil},
		"the first raises":  {expose.ReadOnly, Options{HedgeAfter: 50 * ms}, turns{after(60*ms, errBroken), takes(slow)}, 2, 60 * ms, errBroken},
		"both are slow":     {expose.ReadOnly, Options{HedgeAfter: 500 * ms}, turns{takes(slow)}, 2, slow, nil},
		"one crash":         {expose.ReadOnly, Options{HedgeAfter: 50 * ms, MaxCrashes: 1}, turns{takes(slow), answer}, 1, slow, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := groupOf(4, tt.contract, answer)
				inTurn(g, tt.turns...)
				p := g.proxy(t, tt.opts)
				var err error
				if took := elapsed(func() { err = p.Call(t.Context(), "work", nil) }); err != tt.err || took != tt.took {
					t.Errorf("got %v after %v, want %v after %v", err, took, tt.err, tt.took)
				}
				expectOnceEach(t, g, tt.asked)
			})
		})
	}
}

func TestHedgeAfterKeepsKeysAndZones(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := inZones(3, expose.ReadOnly, takes(time.Second))
		p := g.proxy(t, Options{HedgeAfter: time.Millisecond, Zone: "a"})
		for range 50 {
			mustCall(t, p, "work")
		}
		if near := g.replica("a"); near.count(&near.calls) != 50 || len(g.called()) != 50 {
			t.Errorf("50 slow calls went to %q", g.called())
		}

		g = groupOf(3, expose.ReadOnly, takes(time.Second))
		if err := g.proxy(t, Options{HedgeAfter: time.Millisecond}).ByKey("joe").Call(t.Context(), "work", nil); err != nil {
			t.Error(err)
		}
		expectOnceEach(t, g, 1)
	})
}

// steadyCalls starts a call of work every 10 ms, and waits for all of them.
func steadyCalls(t *testing.T, p *Proxy, n int) {
	errs := make(chan error, n)
	for range n {
		go func() { errs <- p.Call(t.Context(), "work", nil) }()
		pass(10 * time.Millisecond)
	}
	for range n {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
}

// No hedge can overtake the slow member here, and it is not slow enough for the balancer to avoid it.
func TestLateMemberIsEjected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(3, expose.ReadOnly, takes(time.Second))
		slow := g.replica("a")
		slow.set(takes(1500 * time.Millisecond))
		p := g.proxy(t, Options{HedgeAfter: 1100 * time.Millisecond})
		steadyCalls(t, p, 1500)
		if calls := slow.count(&slow.calls); calls > 150 {
			t.Errorf("the slow member got %d of 1500 calls", calls)
		}

		// An outlier returns once its peers are no better.
		inTurn(g, takes(1500*time.Millisecond))
		steadyCalls(t, p, 3500)
		before := slow.count(&slow.calls)
		steadyCalls(t, p, 600)
		if calls := slow.count(&slow.calls) - before; calls < 100 {
			t.Errorf("all members are slow, but the first got only %d of 600 calls", calls)
		}
	})
}

func TestAllMembersAreLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, events := groupOf(3, expose.ReadOnly, takes(5*time.Millisecond)), newRecorder()
		p := g.proxy(t, Options{HedgeAfter: 100 * time.Millisecond, Observer: events})
		steadyCalls(t, p, 100)
		inTurn(g, takes(150*time.Millisecond))
		steadyCalls(t, p, 1000)
		if hedges := events.events[EventHedge]; hedges == 0 || hedges > 110 || events.events[EventEjected] > 0 {
			t.Errorf("1000 late calls got %d hedges, and ejected %d members", hedges, events.events[EventEjected])
		}
	})
}

func TestQueuedCallGetsNoHedge(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		opts := expose.Options{Serial: true, Contracts: map[string]expose.Contract{"work": expose.ReadOnly}}
		g.joinWith("10.0.0.1", new(simWorker), opts)
		g.joinWith("10.0.0.2", new(simWorker), opts)
		events := newRecorder()
		p := g.proxyWith(Options{HedgeAfter: 1100 * time.Millisecond, Observer: events})
		errs := make(chan error, 3)
		for range 3 { // The third call waits for a second, and the other member is idle while it runs.
			go func() { errs <- p.Call(t.Context(), "work", nil, 1) }()
			pass(20 * time.Millisecond)
		}
		for range 3 {
			g.must(<-errs)
		}
		if hedges := events.events[EventHedge]; hedges > 0 {
			t.Errorf("got %d hedges", hedges)
		}
	})
}

// idWorker reports the id of each run.
type idWorker struct {
	ids chan string
	err error
}

func (w idWorker) Work(ctx context.Context) error {
	w.ids <- core.StableCallID(ctx)
	time.Sleep(100 * time.Millisecond)
	return w.err
}

func TestOptionsKeepTheCallID(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string]Options{"RetryOn": {RetryOn: retryOnDatabase}, "HedgeAfter": {HedgeAfter: 10 * time.Millisecond}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				w := idWorker{make(chan string, 4), errDatabaseDown}
				readOnly := expose.Options{Contracts: map[string]expose.Contract{"work": expose.ReadOnly}}
				g.joinWith("10.0.0.1", w, readOnly)
				g.joinWith("10.0.0.2", w, readOnly)
				interceptions := 0
				opts.Intercept = func(ctx context.Context, _, _ string, run func(context.Context) error) error {
					interceptions++
					return run(ctx)
				}
				g.proxyWith(opts).Call(t.Context(), "work", nil)
				pass(time.Second)
				if len(w.ids) != 2 || interceptions != 1 {
					t.Fatalf("got %d runs and %d interceptions, want 2 and 1", len(w.ids), interceptions)
				}
				if first, second := <-w.ids, <-w.ids; first != second {
					t.Errorf("the runs have the ids %s and %s", first, second)
				}
			})
		})
	}
}
