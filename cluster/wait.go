package cluster

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// wakeUp puts a token into a channel of size 1, unless one is there already.
func wakeUp(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// epoch is the reference point for storing monotonic times as integers.
var epoch = time.Now()

// sleepJittered waits for a random time between d/2 and 3d/2, or until wake is closed.  It returns false if
// ctx has ended.  The time is random so that nodes that started together do not act together.
func sleepJittered(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	t := time.NewTimer(d/2 + rand.N(d))
	defer t.Stop()
	select {
	case <-t.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// gather calls f concurrently, once for each distinct item.  It waits for all calls, and returns the
// results of the successful ones.
func gather[K comparable, T any](items []K, f func(K) (T, error)) []T {
	var mu sync.Mutex
	var results []T
	set := map[K]bool{}
	for _, item := range items {
		set[item] = true
	}
	var calls sync.WaitGroup
	for item := range set {
		calls.Go(func() {
			if r, err := f(item); err == nil {
				mu.Lock()
				results = append(results, r)
				mu.Unlock()
			}
		})
	}
	calls.Wait()
	return results
}
