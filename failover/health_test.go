package failover

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// stopped hangs even in connecting, as a machine does whose packets are dropped.
func stopped(ctx context.Context, _ string) error {
	<-ctx.Done()
	return &core.TransportError{Endpoint: "fake", Op: "connect", Err: context.Cause(ctx)}
}

// inZone has a member "near" that is called first, as long as it is in service, and one "far".
func inZone(t *testing.T, opts Options) (p *Proxy, near, far *fakeReplica) {
	g := newFakeGroup("near", "far")
	g.group.Members[0].Zone = "here"
	opts.Zone = "here"
	return g.proxy(t, opts), g.replica("near"), g.replica("far")
}

// How long callers are patient does not matter: a member that hangs is left after 0.4 s, even if
// it is the first choice.
func TestCallsLeaveAMemberThatHangs(t *testing.T) {
	t.Parallel()
	call := func(method string) func(context.Context, *Proxy) error {
		return func(ctx context.Context, p *Proxy) error { return p.Call(ctx, method, nil) }
	}
	for _, roundTimeout := range []time.Duration{time.Millisecond, 50 * time.Millisecond, 200 * time.Millisecond, 700 * time.Millisecond, time.Second, time.Minute} {
		for _, tt := range []struct {
			name  string
			calls func(context.Context, *Proxy) error
			hangs func(context.Context, string) error
			fresh bool // nobody was connected before
		}{
			{"plain", call("plain"), hang, false},
			{"read-only", call("get"), hang, false},
			{"attribute", func(ctx context.Context, p *Proxy) error { return p.Attr(ctx, "x", nil) }, hang, false},
			{"packets dropped", call("plain"), stopped, false},
			{"packets dropped from the start", call("plain"), stopped, true},
		} {
			t.Run(fmt.Sprint(tt.name, " ", roundTimeout), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					p, near, _ := inZone(t, idempotent)
					if !tt.fresh {
						mustCall(t, p, "plain")
						pass(time.Minute)
					}
					near.set(tt.hangs)
					var wg sync.WaitGroup
					start := time.Now()
					for time.Since(start) < 30*time.Second {
						began := time.Since(start)
						wg.Go(func() {
							ctx, cancel := context.WithTimeout(t.Context(), roundTimeout)
							defer cancel()
							if err := tt.calls(ctx, p); err != nil && began > 400*time.Millisecond {
								t.Errorf("call at %v: %v", began, err)
							}
						})
						pass(20 * time.Millisecond)
					}
					wg.Wait()
					near.set(answer)
					ran := near.count(&near.ran)
					pass(2 * ejectMax)
					mustCall(t, p, "plain") // has it probed
					pass(time.Second)
					mustCall(t, p, "plain")
					if near.count(&near.ran) == ran {
						t.Error("the member was not called again when it answered")
					}
				})
			})
		}
	}
}

// Callers who cancel their calls instead of giving them a deadline are no different.
func TestCancelledCallsLeaveAMemberThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, near, _ := inZone(t, Options{})
		mustCall(t, p, "plain")
		near.set(hang)
		failed := 0
		for range 100 {
			ctx, cancel := context.WithCancel(t.Context())
			stop := time.AfterFunc(50*time.Millisecond, cancel)
			if err := p.Call(ctx, "plain", nil); err != nil {
				failed++
			}
			stop.Stop()
			cancel()
		}
		if failed > 3 {
			t.Errorf("%d calls waited for a member that hangs", failed)
		}
	})
}

// A oneway call that was written says nothing of who reads it: a PING does.
func TestOnewayCallsLeaveAMemberThatHangs(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(context.Context, *Proxy) error{
		"CallOneway": func(ctx context.Context, p *Proxy) error { return p.CallOneway(ctx, "plain") },
		"batch":      func(ctx context.Context, p *Proxy) error { return p.Batch().Call("plain").DoOneway(ctx) },
		"declared":   func(ctx context.Context, p *Proxy) error { return p.Call(ctx, "note", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				p, near, far := inZone(t, Options{})
				near.set(func(ctx context.Context, method string) error {
					if method == "ping" {
						return hang(ctx, method)
					}
					return nil // written
				})
				start := time.Now()
				for time.Since(start) < 30*time.Second {
					if err := send(t.Context(), p); err != nil {
						t.Fatal(err)
					}
					pass(10 * time.Millisecond)
				}
				if lost := near.count(&near.calls); lost > 40 {
					t.Errorf("%d calls of 3000 went to a member that hangs, want those of 0.4 s", lost)
				}
				near.set(answer)
				pass(2 * ejectMax)
				before := far.count(&far.calls)
				for range 100 {
					send(t.Context(), p)
					pass(10 * time.Millisecond)
				}
				if calls := far.count(&far.calls) - before; calls > 10 {
					t.Errorf("%d calls of 100 went to the other member when this one answered again", calls)
				}
			})
		})
	}
}

// A method that is slower than its callers are patient says nothing against a member that answers
// others, or a PING.
func TestSlowMethodEjectsNobody(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, roundTimeout := range []time.Duration{time.Millisecond, 100 * time.Millisecond, 800 * time.Millisecond} {
		for _, others := range []bool{false, true} {
			t.Run(fmt.Sprint(roundTimeout, " others ", others), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					events := newRecorder()
					p, near, far := inZone(t, Options{Observer: events})
					near.set(func(ctx context.Context, method string) error {
						if method == "slow" {
							return takes(time.Second)(ctx, method)
						}
						return nil
					})
					start := time.Now()
					for time.Since(start) < stuckAfter-2*time.Second || others && time.Since(start) < time.Minute {
						ctx, cancel := context.WithTimeout(t.Context(), roundTimeout)
						if err := p.Call(ctx, "slow", nil); !errors.Is(err, context.DeadlineExceeded) {
							t.Fatalf("got %v, want that it takes too long", err)
						}
						cancel()
						synctest.Wait() // for the PING
						if others {
							mustCall(t, p, "plain")
						}
					}
					if far.count(&far.calls) > 0 || events.events[EventEjected] > 0 {
						t.Errorf("%d calls went elsewhere, and there were %d ejections", far.count(&far.calls), events.events[EventEjected])
					}
					if calls, pings := near.count(&near.calls), near.count(&near.pings); pings > calls || pings > int(time.Since(start)/suspectAfter)+1 {
						t.Errorf("%d PINGs for %d calls in %v", pings, calls, time.Since(start))
					}
				})
			})
		}
	}
}

// An object that is locked for good is left at last, although its server answers PINGs.
func TestMuteObjectIsLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, near, _ := inZone(t, Options{})
		near.set(takes(time.Hour))
		failed := 0
		start := time.Now()
		for time.Since(start) < time.Minute {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			if err := p.Call(ctx, "plain", nil); err != nil {
				failed++
			}
			cancel()
			pass(10 * time.Millisecond)
		}
		if failed > int(stuckAfter/(100*time.Millisecond))+40 {
			t.Errorf("%d calls in a minute failed, want those of %v and a few", failed, stuckAfter)
		}
	})
}

// Where nobody answers in time, the calls go on: the members are as good as each other.
func TestAllMembersAreSlow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup("a", "b", "c")
		p := g.proxy(t, Options{})
		for _, r := range g.replicas {
			r.set(hang)
		}
		for range 200 {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			p.Call(ctx, "plain", nil)
			cancel()
		}
		for _, r := range g.replicas {
			r.set(takes(50 * time.Millisecond))
		}
		for range 20 {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			if err := p.Call(ctx, "plain", nil); err != nil {
				t.Errorf("when they answered again: %v", err)
			}
			cancel()
		}
	})
}

// Nor are the calls sent there again because the others take long themselves, as nodes do that are
// far apart.
func TestSlowMembersDoNotMakeUpForOneThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup("a", "b", "c")
		p := g.proxy(t, idempotent)
		for _, r := range g.replicas {
			r.set(takes(60 * time.Millisecond))
		}
		for range 20 {
			mustCall(t, p, "get")
		}
		g.replica("a").set(hang)
		var wg sync.WaitGroup
		for start := time.Now(); time.Since(start) < 30*time.Second; pass(10 * time.Millisecond) {
			began := time.Since(start)
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				if err := p.Call(ctx, "get", nil); err != nil && began > 400*time.Millisecond {
					t.Errorf("call at %v: %v", began, err)
				}
			})
		}
		wg.Wait()
	})
}

func TestDistantMemberKeepsOnewayCalls(t *testing.T) {
	t.Parallel()
	for _, roundTrip := range []time.Duration{20 * time.Millisecond, 300 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			p, near, far := inZone(t, Options{})
			near.set(func(_ context.Context, method string) error {
				if method == "connect" || method == "ping" {
					time.Sleep(roundTrip)
				}
				return nil
			})
			for range 200 {
				mustCall(t, p, "note")
				pass(10 * time.Millisecond)
			}
			if n := far.count(&far.calls); n > 0 {
				t.Errorf("with a round trip of %v, %d calls left the zone", roundTrip, n)
			}
		})
	}
}

func TestBurstOfOnewayCallsSparesAFrozenMember(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string]Options{
		"zone":        {Zone: "here"},
		"round robin": {Pick: PickRoundRobin()},
		"in order":    {Pick: PickInOrder},
	} {
		burstAtFrozenMember := func(t *testing.T) {
			g := newFakeGroup("a", "b", "c")
			p, frozen := g.proxy(t, opts), g.replica("a")
			burst := func() {
				for range 90 {
					mustCall(t, p, "note")
					pass(time.Millisecond)
				}
			}
			burst()
			frozen.set(func(ctx context.Context, method string) error {
				if method == "note" {
					return nil // The kernel takes it.
				}
				return hang(ctx, method)
			})
			pass(time.Second)
			before := frozen.count(&frozen.calls)
			burst()
			if lost := frozen.count(&frozen.calls) - before; lost > 1 {
				t.Errorf("%d calls went to the frozen member, want one at most", lost)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, burstAtFrozenMember) })
	}
}

func TestHurriedOnewayCallsDoNotWaitForAPing(t *testing.T) {
	t.Parallel()
	const timeout = 20 * time.Millisecond
	for name, opts := range map[string]Options{
		"timeout of the proxy":   {CallTimeout: timeout},
		"deadline of a contract": {Contracts: map[string]expose.Contract{"note": expose.Plain.Within(timeout)}},
	} {
		callFrozenMember := func(t *testing.T) {
			g := newFakeGroup("a", "b", "c")
			opts.Pick = PickInOrder
			p := g.proxy(t, opts)
			mustCall(t, p, "note")
			g.replica("a").set(func(ctx context.Context, method string) error {
				if method == "note" {
					return nil // The kernel takes it.
				}
				return hang(ctx, method)
			})
			pass(time.Second)
			began := time.Now()
			for range 3 {
				mustCall(t, p, "note")
			}
			if took := time.Since(began); took >= timeout {
				t.Errorf("the calls took %v", took)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, callFrozenMember) })
	}
}

func TestHurriedOnewayCallsStayWithAMemberThatAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, near, far := inZone(t, Options{})
		near.set(func(_ context.Context, method string) error {
			if method == "ping" {
				time.Sleep(time.Millisecond)
			}
			return nil
		})
		mustCall(t, p, "note")
		pass(time.Second)
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			if err := p.Call(ctx, "note", nil); err != nil {
				t.Error(err)
			}
			cancel()
		}
		if n := far.count(&far.calls); n > 0 {
			t.Errorf("%d calls have left the zone", n)
		}
	})
}
