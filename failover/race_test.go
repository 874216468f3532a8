package failover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// holdsGIL answers a call after d, and no PING meanwhile.
func holdsGIL(d time.Duration) func(context.Context, string) error {
	return func(ctx context.Context, method string) error {
		if method == "ping" {
			return hang(ctx, method)
		}
		return takes(d)(ctx, method)
	}
}

// groupOf returns n members that behave alike and declare one contract for "work".
func groupOf(n int, contract expose.Contract, behave func(context.Context, string) error) *fakeGroup {
	g := newFakeGroup(strings.Split("abcdefghijklmn"[:n], "")...)
	for _, r := range g.replicas {
		r.declare("work", contract)
		r.set(behave)
	}
	return g
}

func TestSlowIsNotDead(t *testing.T) {
	t.Parallel()
	const slow = 30 * time.Second
	for name, tt := range map[string]struct {
		contract expose.Contract
		opts     Options
		behave   func(context.Context, string) error
		attempts int
	}{
		"plain":            {expose.Plain, Options{}, takes(slow), 1},
		"read-only":        {expose.ReadOnly, Options{}, takes(slow), 2},
		"idempotent":       {expose.Idempotent, Options{}, takes(slow), 2},
		"numbered":         {expose.Numbered, Options{}, takes(slow), 3},
		"no hedging":       {expose.ReadOnly, Options{NoHedging: true}, takes(slow), 1},
		"a policy":         {expose.ReadOnly, Options{Pick: PickInOrder}, takes(slow), 1},
		"GIL":              {expose.ReadOnly, Options{}, holdsGIL(slow), 14},
		"GIL and a policy": {expose.ReadOnly, Options{Pick: PickInOrder}, holdsGIL(slow), 14},
	} {
		for _, members := range []int{1, 3, 14} {
			t.Run(fmt.Sprint(name, "/", members), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					g := groupOf(members, tt.contract.Within(time.Minute), tt.behave)
					start := time.Now()
					mustCall(t, g.proxy(t, tt.opts), "work")
					called := slices.Sorted(slices.Values(g.called()))
					if want := min(tt.attempts, members); time.Since(start) != slow || len(called) != want || len(slices.Compact(called)) != want {
						t.Errorf("called %q in %v, want %d different members in %v", g.called(), time.Since(start), want, slow)
					}
				})
			})
		}
	}
}

func TestKnownSlowMethodRunsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(3, expose.Idempotent, takes(3*time.Second))
		p := g.proxy(t, Options{})
		for range 100 {
			mustCall(t, p, "work")
		}
		if n := len(g.called()); n > 110 {
			t.Errorf("100 calls made %d attempts", n)
		}
	})
}

// Each frozen member costs one interval, however the call is made.
func TestFrozenMembers(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, *Proxy) error{
		"call": func(ctx context.Context, p *Proxy) error { return p.Call(ctx, "work", nil) },
		"key":  func(ctx context.Context, p *Proxy) error { return p.ByKey("k").Call(ctx, "work", nil) },
		"do": func(ctx context.Context, p *Proxy) error {
			return p.Do(ctx, "work", expose.Idempotent, func(ctx context.Context, _ python.URI, c Conn) error { return c.Call(ctx, "work", nil) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const frozen = 3
				var reached atomic.Int32
				g := groupOf(5, expose.Idempotent, answer)
				for _, r := range g.replicas {
					isFrozen := sync.OnceValue(func() bool { return reached.Add(1) <= frozen })
					r.set(func(ctx context.Context, method string) error {
						if isFrozen() {
							return hang(ctx, method)
						}
						return nil
					})
				}
				start := time.Now()
				if err := call(t.Context(), g.proxy(t, Options{})); err != nil || time.Since(start) != frozen*backupAfter {
					t.Errorf("got %v after %v, want a reply after %v", err, time.Since(start), frozen*backupAfter)
				}
			})
		})
	}
}

func TestFrozenMemberIsReplacedDuringCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(1, expose.ReadOnly, hang)
		time.AfterFunc(2*time.Second, func() { g.add("new").declare("work", expose.ReadOnly) })
		mustCall(t, g.proxy(t, Options{}), "work")
	})
}

func TestNoHedgeUnderAnotherContract(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(2, expose.ReadOnly, takes(3*time.Second))
		g.replica("b").declare("work", expose.Plain)
		g.group.Members[0].Zone = "near"
		mustCall(t, g.proxy(t, Options{Zone: "near"}), "work")
		if called := g.called(); len(called) != 1 {
			t.Errorf("called %q, want only a", called)
		}
	})
}

func TestHedgeLeavesZoneOnlyAfterHalfOfTheTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, near, far := inZone(t, idempotent)
		near.set(func(ctx context.Context, method string) error {
			if method == "get" {
				return hang(ctx, method)
			}
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		var err error
		took := elapsed(func() { err = p.Call(ctx, "get", nil) })
		if err != nil || took != 1500*time.Millisecond || far.count(&far.calls) != 1 {
			t.Errorf("got %v after %v, want the other zone's result after half of the time", err, took)
		}
		for range 3 {
			pass(time.Second)
			mustCall(t, p, "plain")
			mustCall(t, p, "get")
		}
	})
}

func TestHedgeLeavesZoneInWhichSomeCallsHang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, near, far := inZone(t, idempotent)
		var calls atomic.Int32
		near.set(func(ctx context.Context, method string) error {
			if method == "get" && calls.Add(1)%20 == 0 {
				return hang(ctx, method)
			}
			return nil
		})
		countFailures := func(calls int) (failed int) {
			for range calls {
				pass(time.Second)
				if p.Call(t.Context(), "get", nil) != nil {
					failed++
				}
			}
			return failed
		}
		if failed := countFailures(100); failed > 0 {
			t.Errorf("%d calls have failed, want none", failed)
		}

		near.set(takes(time.Millisecond))
		countFailures(60)
		near.set(takes(2 * time.Second))
		before := far.count(&far.calls)
		if failed := countFailures(3); failed > 0 || far.count(&far.calls) > before {
			t.Errorf("long after the timeout, slow calls still leave their zone, or fail (%d)", failed)
		}
	})
}

func TestJoiningMemberGetsNoRunningCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := groupOf(1, expose.Idempotent, takes(3*time.Second))
		p := g.proxy(t, Options{NoHedging: true, Refresh: pingAfter / 2})
		time.AfterFunc(pingAfter/2, func() { g.add("b").declare("work", expose.Idempotent) })
		// The new list arrives after the time for a PING, and before the check for silence.
		time.AfterFunc(pingAfter/2, func() { g.set(func(g *fakeGroup) { g.block = make(chan struct{}) }) })
		time.AfterFunc(2*pingAfter, func() { g.set(func(g *fakeGroup) { close(g.block) }) })
		mustCall(t, p, "work")
		if called := g.called(); len(called) != 1 {
			t.Errorf("the call went to %v", called)
		}
	})
}
