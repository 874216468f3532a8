package failover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// solver is the object of a member that runs one call at a time.
type solver struct {
	uri     python.URI
	daemon  *core.Daemon
	runs    atomic.Int32
	refused atomic.Int32 // as the daemon's observer counts them
}

func (s *solver) Solve(millis int) {
	s.runs.Add(1)
	time.Sleep(time.Duration(millis) * time.Millisecond)
}

func (s *solver) Method(string, string) core.CallObserver { return s }
func (s *solver) ObserveConn(core.ConnEvent)              {}
func (s *solver) ObserveCall(o core.Observation) {
	if o.Outcome == core.CallNotExecuted {
		s.refused.Add(1)
	}
}

func (g *simGroup) joinSolvers(n int, contract expose.Contract) (all []*solver) {
	for i := range n {
		s := new(solver)
		d := g.serve(fmt.Sprint("10.0.0.", i+1), core.DaemonOptions{Observer: s})
		s.daemon = d
		var err error
		s.uri, err = d.Register("worker", s, expose.Options{
			Serial:    true,
			Names:     map[string]string{"Method": "-", "ObserveConn": "-", "ObserveCall": "-"},
			Contracts: map[string]expose.Contract{"solve": contract},
		})
		g.must(err)
		g.uris, all = append(g.uris, s.uri), append(all, s)
	}
	g.t.Cleanup(func() { time.Sleep(time.Hour) }) // methods must end within the test
	return all
}

// clients returns proxies that know nothing of each other's calls.
func (g *simGroup) clients(n int, opts Options) (all []*Proxy) {
	opts.Proxy.Dial = g.Start(fmt.Sprint("10.1.", rand.IntN(250), ".", 1+rand.IntN(250))).Dial
	for range n {
		p := New("workers", g, opts)
		g.t.Cleanup(func() { p.Close() })
		all = append(all, p)
	}
	return all
}

// occupy keeps a member busy with the call of another client.
func (g *simGroup) occupy(s *solver, d time.Duration) {
	p := core.NewProxy(s.uri, core.ProxyOptions{Dial: g.Start(fmt.Sprint("10.2.", rand.IntN(250), ".", 1+rand.IntN(250))).Dial})
	go func() {
		defer p.Close()
		p.Call(g.t.Context(), "solve", nil, d.Milliseconds())
	}()
	time.Sleep(100 * time.Millisecond)
}

func TestCallFindsIdleMember(t *testing.T) {
	t.Parallel()
	for name, contract := range map[string]expose.Contract{"plain": expose.Plain, "read-only": expose.ReadOnly, "once": expose.Once} {
		for _, plain := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", plain), func(t *testing.T) {
				simulate(t, func(t *testing.T, g *simGroup) {
					members := g.joinSolvers(4, contract)
					for _, s := range members[:3] {
						g.occupy(s, 5*time.Minute)
					}
					const calls = 20
					events := newRecorder()
					for _, p := range g.clients(calls, Options{CallTimeout: 7 * time.Second, Observer: events, Proxy: core.ProxyOptions{Plain: plain}}) {
						p.budget.calls.Store(-1000) // pushback needs no token
						began := time.Now()
						g.must(p.Call(t.Context(), "solve", nil, 4000))
						if took := time.Since(began); took > 4100*time.Millisecond {
							t.Errorf("a call of 4 s took %v", took)
						}
					}
					delete(events.events, EventHedge)
					events.expect(t, "in the end", map[Event]int{EventAttempt: calls}, map[core.CallOutcome]int{core.CallOK: calls})
					for _, s := range members {
						if n := s.refused.Load(); n > 0 {
							t.Errorf("%v has counted %d refusals", s.uri, n)
						}
					}
				})
			})
		}
	}
}

func TestCallQueuesAtShortestWait(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		members := g.joinSolvers(3, expose.Plain)
		g.occupy(members[0], time.Hour/2)
		g.occupy(members[2], time.Hour/2)
		time.Sleep(time.Minute)
		for _, p := range g.clients(10, Options{KeepReceipt: true}) {
			g.occupy(members[1], 2*time.Second)
			g.must(p.Call(t.Context(), "solve", nil, 1000))
			if tries := p.LastCall().Tries; len(tries) != 4 || tries[3].Member != members[1].uri {
				t.Fatalf("want one try at each member, and then one at the second: %v", p.LastCall())
			}
		}
	})
}

func TestBurstQueuesEvenly(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		members := g.joinSolvers(3, expose.Plain)
		p := g.clients(1, Options{CallTimeout: time.Minute})[0]
		var calls sync.WaitGroup
		for range 30 {
			calls.Go(func() {
				if err := p.Call(t.Context(), "solve", nil, 1000); err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		for _, s := range members {
			if n := s.runs.Load(); n > 14 {
				t.Errorf("%v ran %d of 30 calls", s.uri, n)
			}
		}
	})
}

// The members are busy for different times, and the burst fits only if the calls go by those.
func TestBurstQueuesWhereItCanFinish(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, tt := range map[string]struct {
		history []time.Duration // how long earlier calls of the method took at each member
		busyFor [2]time.Duration
		takes   time.Duration
		size    int
	}{
		"one is almost free": {[]time.Duration{100 * ms, 1000 * ms, 1000 * ms, 1000 * ms}, [2]time.Duration{1000 * ms, 1000 * ms}, 1000 * ms, 16},
		"no history":         {nil, [2]time.Duration{1000 * ms, 1000 * ms}, 1000 * ms, 16},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				members := g.joinSolvers(2, expose.Plain)
				for _, took := range tt.history {
					g.occupy(members[0], took)
					g.occupy(members[1], took)
					time.Sleep(took)
				}
				g.occupy(members[0], tt.busyFor[0])
				time.Sleep(550 * ms)
				g.occupy(members[1], tt.busyFor[1])
				proxies := g.clients(1, Options{CallTimeout: 10500 * ms})
				for _, o := range offer(t, proxies, evenly(tt.size, 0, 0), "solve", tt.takes.Milliseconds()) {
					if o.err != nil {
						t.Error(o.err)
					}
				}
			})
		})
	}
}

func TestQueuedCallsLeaveMemberBeforeItsShutdownEnds(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		members := g.joinSolvers(2, expose.Plain)
		time.AfterFunc(1500*time.Millisecond, func() {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			members[0].daemon.Shutdown(ctx)
		})
		for _, o := range offer(t, g.clients(1, Options{CallTimeout: time.Minute}), evenly(32, 0, 0), "solve", 1000) {
			if o.err != nil {
				t.Error(o.err)
			}
		}
	})
}

func TestCallsWithoutPushback(t *testing.T) {
	t.Parallel()
	solve := func(ctx context.Context, p *Proxy) error { return p.Call(ctx, "solve", nil, 0) }
	for name, tt := range map[string]struct {
		members int
		opts    Options
		call    func(context.Context, *Proxy) error
	}{
		"group of one": {1, Options{}, solve},
		"picker":       {2, Options{Pick: PickInOrder}, solve},
		"key":          {2, Options{}, func(ctx context.Context, p *Proxy) error { return p.ByKey("k").Call(ctx, "solve", nil, 0) }},
		"one-way":      {2, Options{}, func(ctx context.Context, p *Proxy) error { return p.CallOneway(ctx, "solve", 0) }},
		"batch": {2, Options{}, func(ctx context.Context, p *Proxy) error {
			for _, err := range p.Batch().Call("solve", 0).Do(ctx) {
				return err
			}
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				members := g.joinSolvers(tt.members, expose.Plain)
				for _, s := range members {
					g.occupy(s, 2*time.Second)
				}
				var receipt Receipt
				g.must(tt.call(WithReceipt(t.Context(), &receipt), g.clients(1, tt.opts)[0]))
				time.Sleep(time.Minute)
				runs := 0
				for _, s := range members {
					runs += int(s.runs.Load())
				}
				if len(receipt.Tries) != 1 || runs != len(members)+1 {
					t.Errorf("after %d runs: %v", runs, &receipt)
				}
			})
		})
	}
}

func TestBusyZoneKeepsItsCalls(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		members := g.joinSolvers(3, expose.Plain)
		zones := static{{URI: members[0].uri, Zone: "a", Alive: true}, {URI: members[1].uri, Zone: "a", Alive: true}, {URI: members[2].uri, Zone: "b", Alive: true}}
		p := New("workers", zones, Options{Zone: "a", Proxy: core.ProxyOptions{Dial: g.Start("10.0.1.1").Dial}})
		defer p.Close()
		g.occupy(members[0], 2*time.Second)
		g.occupy(members[1], 2*time.Second)
		g.must(p.Call(t.Context(), "solve", nil, 0))
		if members[2].runs.Load() > 0 {
			t.Error("the call went to another zone")
		}
	})
}

func TestRouterDoesNotForwardPushback(t *testing.T) {
	t.Parallel()
	for _, plain := range []bool{false, true} {
		t.Run(fmt.Sprint(plain), func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				s := g.joinSolvers(1, expose.Plain)[0]
				dial := g.Start("10.0.1.1").Dial
				router := g.serve("10.0.1.2", core.DaemonOptions{Forward: NewRouter(g, Options{Proxy: core.ProxyOptions{Dial: dial}}).Forward})
				p := core.NewProxy(router.URI("workers"), core.ProxyOptions{Dial: dial, Plain: plain})
				defer p.Close()
				g.occupy(s, 2*time.Second)
				g.must(p.Call(core.WithAnnotation(t.Context(), "PCHB", nil), "solve", nil, 0))
			})
		})
	}
}

// offered is a call of a workload that has ended.
type offered struct {
	at, took time.Duration
	err      error
}

// offer makes a call at each of these times after now, by the proxies in turn.
func offer(t *testing.T, proxies []*Proxy, times []time.Duration, method string, args ...any) []offered {
	outcomes := make([]offered, len(times))
	var calls sync.WaitGroup
	for i, at := range times {
		calls.Go(func() {
			time.Sleep(at)
			began := time.Now()
			err := proxies[i%len(proxies)].Call(t.Context(), method, nil, args...)
			outcomes[i] = offered{at, time.Since(began), err}
		})
	}
	calls.Wait()
	return outcomes
}

// evenly returns n times, beginning at from.
func evenly(n int, from, interval time.Duration) (times []time.Duration) {
	for i := range n {
		times = append(times, from+time.Duration(i)*interval)
	}
	return times
}

// expectRecovery checks that the calls from some time on succeed, with a median latency within limit.
func expectRecovery(t *testing.T, outcomes []offered, from, limit time.Duration) {
	t.Helper()
	var latencies []time.Duration
	failed := 0
	for _, o := range outcomes {
		if o.at >= from {
			latencies = append(latencies, o.took)
			if o.err != nil {
				failed++
			}
		}
	}
	slices.Sort(latencies)
	if median := latencies[len(latencies)/2]; failed > 0 || median > limit {
		t.Errorf("after %v, %d of %d calls failed, and the median latency is %v", from, failed, len(latencies), median)
	}
}

func TestOverloadedGroupKeepsGoodput(t *testing.T) {
	t.Parallel()
	const members, takes, lasts = 3, 600 * time.Millisecond, time.Minute
	const capacity = int(members * lasts / takes)
	for name, contract := range map[string]expose.Contract{"plain": expose.Plain, "read-only": expose.ReadOnly} {
		for _, load := range []float64{1.5, 10} {
			t.Run(fmt.Sprint(name, "/", load), func(t *testing.T) {
				simulate(t, func(t *testing.T, g *simGroup) {
					g.joinSolvers(members, contract)
					proxies := g.clients(4, Options{CallTimeout: 3 * time.Second})
					calls := int(load * float64(capacity))
					answered := 0
					for _, o := range offer(t, proxies, evenly(calls, 0, lasts/time.Duration(calls)), "solve", takes.Milliseconds()) {
						if o.err == nil {
							answered++
						}
					}
					if answered < capacity*8/10 {
						t.Errorf("%d calls were answered, at a capacity of %d", answered, capacity)
					}
					expectRecovery(t, offer(t, proxies, evenly(20, 0, takes/2), "solve", takes.Milliseconds()), 0, takes*11/10)
				})
			})
		}
	}
}

// polledWorker is a serial object whose result is never there.
type polledWorker struct{}

func (polledWorker) Job()          { time.Sleep(time.Minute) }
func (polledWorker) Result() error { return python.KeyError.New("no result yet") }

func TestPollsThatRaiseAvoidAMemberWithALongJob(t *testing.T) {
	t.Parallel()
	for name, isOwnJob := range map[string]bool{"own job": true, "job of another client": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				for i := range 2 {
					d := g.serve(fmt.Sprint("10.0.0.", i+1), core.DaemonOptions{})
					uri, err := d.Register("worker", polledWorker{}, expose.Options{Serial: true})
					g.must(err)
					g.uris = append(g.uris, uri)
				}
				clients := g.clients(2, Options{CallTimeout: 2 * time.Minute})
				poller, submitter := clients[0], clients[1]
				if isOwnJob {
					submitter = poller
				}
				var calls sync.WaitGroup
				defer calls.Wait()
				calls.Go(func() { submitter.Call(t.Context(), "job", nil) })
				poll := func() {
					for i := range 100 {
						time.Sleep(100 * time.Millisecond)
						began := time.Now()
						err := poller.Call(t.Context(), "result", nil)
						if took := time.Since(began); took > time.Second || !errors.Is(err, python.KeyError) {
							t.Errorf("poll %d waited for %v, and got %v", i, took, err)
						}
					}
				}
				for range 3 {
					calls.Go(poll)
				}
			})
		})
	}
}

// timedWorker is a serial object that takes 50 ms, or raises at once.
type timedWorker struct{ isBroken bool }

func (w timedWorker) Work() error {
	if w.isBroken {
		return errBroken
	}
	time.Sleep(50 * time.Millisecond)
	return nil
}

func TestBrokenMemberTakesNoPushback(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		for i := range 3 {
			d := g.serve(fmt.Sprint("10.0.0.", i+1), core.DaemonOptions{})
			uri, err := d.Register("worker", timedWorker{isBroken: i == 0}, expose.Options{Serial: true})
			g.must(err)
			g.uris = append(g.uris, uri)
		}
		var calls sync.WaitGroup
		var failed atomic.Int32
		for _, p := range g.clients(8, Options{CallTimeout: time.Minute}) {
			calls.Go(func() {
				for range 50 {
					if p.Call(t.Context(), "work", nil) != nil {
						failed.Add(1)
					}
					time.Sleep(25 * time.Millisecond)
				}
			})
		}
		calls.Wait()
		// Each client needs ten failures first, and then still gives the member its third.
		if n := failed.Load(); n > 240 {
			t.Errorf("%d of 400 calls have failed", n)
		}
	})
}
