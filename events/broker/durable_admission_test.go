package broker

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Ten times the capacity: the log stays busy, the queue is bounded, and once the gate knows the rate
// it refuses at once and admits only what meets its deadline.
func TestGateUnderOverload(t *testing.T) {
	t.Parallel()
	const size, service, duration = 1_000_000, 80 * time.Millisecond, 12 * time.Second
	for _, timeout := range []time.Duration{time.Second, 6 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			g, log := newGate(bulkWindowBytes, bulkQueueBytes), make(chan struct{}, 1)
			var calls sync.WaitGroup
			var committed atomic.Int64
			start := time.Now()
			for ; time.Since(start) < duration && !t.Failed(); time.Sleep(service / 10) {
				calls.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					began := time.Now()
					warm := began.Sub(start) > time.Second
					if !g.enter(ctx, size) {
						if waited := time.Since(began); ctx.Err() != nil || warm && waited > 0 {
							t.Errorf("timeout %v: refused after %v", timeout, waited)
						}
						return
					}
					defer g.leave(size)
					log <- struct{}{}
					time.Sleep(service)
					<-log
					if committed.Add(1); ctx.Err() != nil {
						t.Errorf("timeout %v: committed after %v", timeout, time.Since(began))
					}
				})
				if got := g.queuedBytes(); got > bulkQueueBytes {
					t.Errorf("timeout %v: %d bytes queued", timeout, got)
				}
			}
			if got, want := committed.Load(), int64(duration/service)-1; got < want {
				t.Errorf("timeout %v: %d committed, want %d", timeout, got, want)
			}
			calls.Wait()
		})
	}
}

// After an outage the estimate is far too low. It must not refuse a later burst.
func TestGateForgetsOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newGate(1, 100)
		burst := func(calls int, service time.Duration) {
			var wg sync.WaitGroup
			for range calls {
				wg.Go(func() {
					if !g.enter(t.Context(), 2) { // larger than the window
						t.Error("refused")
						return
					}
					time.Sleep(service)
					g.leave(2)
				})
			}
			wg.Wait()
		}
		burst(2, 5*time.Second)
		time.Sleep(5 * time.Second)
		burst(40, time.Millisecond)
	})
}
