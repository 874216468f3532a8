package cluster

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// broadcast wakes every goroutine that waits for a change.
type broadcast struct {
	mu sync.Mutex
	c  chan struct{}
}

func newBroadcast() broadcast { return broadcast{c: make(chan struct{})} }

func (b *broadcast) wake() {
	b.mu.Lock()
	close(b.c)
	b.c = make(chan struct{})
	b.mu.Unlock()
}

// channel returns a channel that is closed at the next change.  Take it before you look at the
// state that may change, or you miss a change in between.
func (b *broadcast) channel() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.c
}

// sleep waits for a random time between d/2 and 3d/2, or until wake is closed.  It returns false if
// ctx has ended.  The time is random so that nodes that started together do not act together.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	t := time.NewTimer(d/2 + rand.N(d))
	defer t.Stop()
	select {
	case <-t.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// pause waits for exactly d.  It returns false at once if ctx ends before.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// notify puts a token into a channel of size 1, unless one is there already.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// epoch makes times of the monotonic clock fit into an integer.
var epoch = time.Now()
