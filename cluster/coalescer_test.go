package cluster

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// gatedCoalescer returns a group whose runs and tries return what is sent to the channels.  A try fails with
// 0.
func gatedCoalescer(ctx context.Context) (g *coalescer, runs, tries chan uint64) {
	runs, tries = make(chan uint64), make(chan uint64)
	return &coalescer{
		Context: ctx,
		Run:     func(context.Context) (uint64, error) { return <-runs, nil },
		Try:     func() (uint64, bool) { n := <-tries; return n, n > 0 },
	}, runs, tries
}

// coalescedCall begins a call, and returns when that waits.
func coalescedCall(t *testing.T, g *coalescer, want uint64) {
	go func() {
		if got, err := g.Do(t.Context()); got != want || err != nil {
			t.Errorf("got %d, %v, want %d", got, err, want)
		}
	}()
	synctest.Wait()
}

// Nobody gets the result of a run or a try that began before the call.
func TestCallersShareTheNextRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, runs, tries := gatedCoalescer(t.Context())
		coalescedCall(t, g, 1)
		coalescedCall(t, g, 2)
		coalescedCall(t, g, 2)
		tries <- 1
		synctest.Wait()
		coalescedCall(t, g, 3)
		time.Sleep(2 * contextCheckAfter) // within the bubble
		runs <- 2
		runs <- 3
		synctest.Wait()
		coalescedCall(t, g, 4)
		tries <- 0
		runs <- 4
		synctest.Wait()
		g.Wait()
		if _, err := g.Do(t.Context()); err != errNotRun {
			t.Errorf("after Wait: got %v, want %v", err, errNotRun)
		}
	})
}

func TestCallerGivesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, runs, _ := gatedCoalescer(t.Context())
		g.Try = nil
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		start := time.Now()
		_, err := g.Do(ctx)
		if !errors.Is(err, errNotRun) || !errors.Is(err, context.DeadlineExceeded) || time.Since(start) > contextCheckAfter {
			t.Errorf("got %v after %v, want the end of the context within %v", err, time.Since(start), contextCheckAfter)
		}
		runs <- 1
		g.Wait()
	})
}
