package failover

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// warm makes a proxy know how long get takes, and returns it.
func warm(t *testing.T, g *fakeGroup, opts Options) *Proxy {
	t.Helper()
	for _, r := range g.replicas {
		r.set(takes(time.Millisecond))
	}
	if opts.Contracts == nil {
		opts.Contracts = idempotent.Contracts
	}
	p := g.proxy(t, opts)
	for range 200 {
		for _, method := range []string{"get", "put", "plain"} {
			mustCall(t, p, method)
		}
	}
	return p
}

// TestHedge has one member not answer the next call soon.
func TestHedge(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	raised := python.ValueError.New("no")
	for _, tt := range []struct {
		name            string
		opts            Options
		method          string
		first, second   func(context.Context, string) error // whoever is asked first, and then
		outcomeResolver int                                 // members
		winner          int                                 // the index of the member whose answer is used
		took            time.Duration
		err             error
	}{
		{"slow", Options{}, "get", takes(time.Second), takes(ms), 2, 1, minHedgeDelay + ms, nil},
		{"hanging", Options{}, "get", hang, takes(ms), 2, 1, minHedgeDelay + ms, nil},
		{"the first is faster", Options{}, "get", takes(3 * ms), takes(time.Second), 2, 0, 3 * ms, nil},
		{"the first is cut off", Options{}, "get", cutOffAfter(3 * ms), takes(4 * ms), 2, 1, minHedgeDelay + 4*ms, nil},
		{"the second raises", Options{}, "get", takes(time.Second), raise(raised), 2, 1, minHedgeDelay, raised},
		{"the second fails", Options{}, "get", takes(3 * ms), cutOff, 2, 0, 3 * ms, nil},
		{"fast enough", Options{}, "get", takes(minHedgeDelay - 1), answer, 1, 0, minHedgeDelay - 1, nil},
		{"idempotent", Options{}, "put", takes(20 * ms), answer, 1, 0, 20 * ms, nil},
		{"plain", Options{}, "plain", takes(20 * ms), answer, 1, 0, 20 * ms, nil},
		{"idempotent and hedged", Options{Contracts: map[string]expose.Contract{"put": expose.Idempotent.Hedged()}},
			"put", takes(20 * ms), answer, 2, 1, minHedgeDelay, nil},
		{"unwanted", Options{NoHedging: true}, "get", takes(20 * ms), answer, 1, 0, 20 * ms, nil},
		{"a policy", Options{Pick: PickRandom}, "get", takes(20 * ms), answer, 1, 0, 20 * ms, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGroup("a", "b", "c")
				p := warm(t, g, tt.opts)
				turns := make(chan func(context.Context, string) error, 2)
				turns <- tt.first
				turns <- tt.second
				for _, r := range g.replicas {
					r.set(func(ctx context.Context, method string) error {
						if method == "ping" {
							return nil
						}
						return (<-turns)(ctx, method)
					})
				}
				g.set(func(g *fakeGroup) { g.log = nil })
				start, from := time.Now(), ""
				err := p.Call(t.Context(), tt.method, &from)
				if took := time.Since(start); took != tt.took || err != tt.err {
					t.Errorf("got %v after %v, want %v after %v", err, took, tt.err, tt.took)
				}
				members := g.called()
				if len(members) != tt.outcomeResolver || tt.outcomeResolver == 2 && members[0] == members[1] {
					t.Fatalf("asked %q, want %d members", members, tt.outcomeResolver)
				}
				if err == nil && from != members[tt.winner] {
					t.Errorf("asked %q, and the result is that of %s", members, from)
				}
				for _, r := range g.replicas {
					if n := len(p.view.Load().candidates); r.count(&r.calls) == 0 || n != 3 {
						t.Errorf("%s was never called", r.name)
					}
				}
			})
		})
	}
}

// cutOffAfter loses the connection after d.
func cutOffAfter(d time.Duration) func(context.Context, string) error {
	return func(ctx context.Context, method string) error {
		time.Sleep(d)
		return cutOff(ctx, method)
	}
}

// TestHedgesAreFew has calls of which one in ten takes long, wherever it goes, and then all.
func TestHedgesAreFew(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup("a", "b", "c")
		r := newRecorder()
		p := warm(t, g, Options{Observer: r})
		for _, tt := range []struct {
			name        string
			takes       func() time.Duration
			least, most int // bounds on how many of 2000 calls are hedged
		}{
			{"all alike", func() time.Duration { return time.Millisecond }, 0, 0},
			{"one in 50 is slow", func() time.Duration {
				if rand.IntN(50) == 0 {
					return 100 * time.Millisecond
				}
				return time.Millisecond
			}, 10, 80},
			{"scattered", func() time.Duration { return time.Duration(rand.ExpFloat64() * 10 * float64(time.Millisecond)) }, 50, 250},
			{"all slow", func() time.Duration { return 300 * time.Millisecond }, 0, 200},
		} {
			for _, r := range g.replicas {
				r.set(func(ctx context.Context, method string) error { return takes(tt.takes())(ctx, method) })
			}
			before := r.events[EventHedge]
			for range 2000 {
				mustCall(t, p, "get")
			}
			if hedges := r.events[EventHedge] - before; hedges < tt.least || hedges > tt.most {
				t.Errorf("%s: a second member was asked for %d of 2000 calls, want %d to %d", tt.name, hedges, tt.least, tt.most)
			}
		}
	})
}

// TestHedgeTail has one member of five take 50 times as long for one call of ten, and compares how
// long the slowest calls take with and without a second member.
func TestHedgeTail(t *testing.T) {
	t.Parallel()
	tail := make(map[bool]time.Duration)
	for _, hedging := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			g := newFakeGroup("a", "b", "c", "d", "e")
			p := warm(t, g, Options{NoHedging: !hedging})
			g.replica("a").set(func(ctx context.Context, method string) error {
				if rand.IntN(10) == 0 {
					return takes(50*time.Millisecond)(ctx, method)
				}
				return takes(time.Millisecond)(ctx, method)
			})
			took := make([]time.Duration, 5000)
			for i := range took {
				start := time.Now()
				mustCall(t, p, "get")
				took[i] = time.Since(start)
			}
			slices.Sort(took)
			tail[hedging] = took[len(took)*998/1000]
		})
	}
	if tail[false] != 50*time.Millisecond || tail[true] > 5*time.Millisecond {
		t.Errorf("2 calls of 1,000 take longer than %v, and %v with a second member; want 50 ms, and 5 ms at most", tail[false], tail[true])
	}
}
