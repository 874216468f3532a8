package wire

import (
	"sync"
	"sync/atomic"
)

// Budget limits the total memory of the requests whose methods have not returned.  A single request
// always fits.
type Budget struct {
	used atomic.Int64

	mu      sync.Mutex
	gave    sync.Cond
	waiting atomic.Bool
}

// Take waits until it can reserve n bytes.  Only one goroutine at a time may call it.
func (b *Budget) Take(n, limit int) {
	if b.TryTake(n, limit) {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.gave.L = &b.mu
	// waiting is set before the next try.  Otherwise a concurrent Give could skip its signal, and
	// this goroutine would sleep although there is room.
	b.waiting.Store(true)
	for !b.TryTake(n, limit) {
		b.gave.Wait()
	}
	b.waiting.Store(false)
}

// TryTake takes n bytes if there is room for them.
func (b *Budget) TryTake(n, limit int) bool {
	used := b.used.Add(int64(n))
	if used > int64(n) && used > int64(limit) {
		b.used.Add(-int64(n))
		return false
	}
	return true
}

// Give returns n bytes.
func (b *Budget) Give(n int) {
	b.used.Add(-int64(n))
	if b.waiting.Load() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.gave.Signal()
	}
}
