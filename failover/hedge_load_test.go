package failover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// Three members compute for 0.6 s per call, at 75 % of their capacity, and get one burst.
const (
	computeTime = 600 * time.Millisecond
	recoveredBy = 80 * time.Second
)

func steadyLoadWithBurst() []time.Duration {
	return slices.Concat(evenly(450, 0, computeTime/3*4/3), evenly(20, 20*time.Second, 50*time.Millisecond))
}

// processor is one core, which its calls get in turns of 20 ms.
type processor chan struct{}

type calculator struct{ processor processor }

// Compute does not stop when its caller has gone.
func (c *calculator) Compute() { c.processor.take(30, computeTime/30) }

func (p processor) take(turns int, turn time.Duration) {
	for range turns {
		p <- struct{}{}
		time.Sleep(turn)
		<-p
	}
}

func TestHedgesDoNotProlongOverload(t *testing.T) {
	t.Parallel()
	t.Run("serial members", func(t *testing.T) {
		simulate(t, func(t *testing.T, g *simGroup) {
			g.joinSolvers(3, expose.ReadOnly)
			outcomes := offer(t, g.clients(4, Options{}), steadyLoadWithBurst(), "solve", computeTime.Milliseconds())
			expectRecovery(t, outcomes, recoveredBy, 2*computeTime)
		})
	})
	t.Run("members without a limit", func(t *testing.T) {
		simulate(t, func(t *testing.T, g *simGroup) {
			for i := range 3 {
				g.join(fmt.Sprint("10.0.0.", i+1), &calculator{make(processor, 1)}, core.DaemonOptions{})
			}
			proxies := g.clients(4, Options{Contracts: map[string]expose.Contract{"compute": expose.ReadOnly}})
			expectRecovery(t, offer(t, proxies, steadyLoadWithBurst(), "compute"), recoveredBy, 3*computeTime)
			time.Sleep(time.Hour)
		})
	})
	// A Python server needs the GIL several times to answer a PING, so a busy one seems to be silent.
	t.Run("members that answer pings late", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			var running sync.WaitGroup
			defer running.Wait()
			g := newFakeGroup("a", "b", "c")
			for _, r := range g.replicas {
				r.declare("compute", expose.ReadOnly)
				r.set(sharesGIL(&running))
			}
			var proxies []*Proxy
			for range 4 {
				proxies = append(proxies, g.proxy(t, Options{}))
			}
			expectRecovery(t, offer(t, proxies, steadyLoadWithBurst(), "compute"), recoveredBy, 3*computeTime)
		})
	})
}

// sharesGIL behaves like a Python server with eight workers, which skips calls whose callers have gone.
func sharesGIL(running *sync.WaitGroup) func(context.Context, string) error {
	gil, workers := make(processor, 1), make(chan struct{}, 8)
	return func(ctx context.Context, method string) error {
		done := make(chan struct{})
		running.Go(func() {
			if method != "compute" {
				gil.take(5, 0)
				close(done)
				return
			}
			select {
			case workers <- struct{}{}:
				(&calculator{gil}).Compute()
				<-workers
				close(done)
			case <-ctx.Done():
			}
		})
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return hang(ctx, method)
		}
	}
}

func TestThrottledCallLeavesFrozenMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var freezes atomic.Pointer[fakeReplica]
		g := groupOf(2, expose.ReadOnly, answer)
		for _, r := range g.replicas {
			r.set(func(ctx context.Context, method string) error {
				if method == "work" {
					freezes.CompareAndSwap(nil, r)
				}
				if freezes.Load() == r {
					return hang(ctx, method)
				}
				return nil
			})
		}
		p := g.proxy(t, Options{})
		for range maxDebt {
			p.failovers.charge(p.now())
		}
		began := time.Now()
		mustCall(t, p, "work")
		if took := time.Since(began); took < 5*time.Second || took > 6*time.Second {
			t.Errorf("the call took %v, want a little more than half of its 10 s", took)
		}
		time.Sleep(forgiveAfter)
		if p.failovers.isEngaged(p.now()) {
			t.Error("backups stay throttled")
		}
	})
}

func TestSlowCallsBlockNoFastOnes(t *testing.T) {
	t.Parallel()
	for _, plain := range []bool{false, true} {
		t.Run(fmt.Sprint("plain ", plain), func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				g.join("10.0.0.1", new(simWorker), core.DaemonOptions{})
				p := g.proxy(plain)
				var slow sync.WaitGroup
				defer slow.Wait()
				for range 200 {
					slow.Go(func() {
						if err := p.Call(t.Context(), "work", nil, 8); err != nil {
							t.Error(err)
						}
					})
				}
				time.Sleep(time.Second)
				expectRecovery(t, offer(t, []*Proxy{p}, evenly(5, 0, time.Second), "work", 0), 0, 50*time.Millisecond)
			})
		})
	}
}
