package storage

import (
	"sync/atomic"
	"time"
)

// Stopwatch is a stopwatch that any goroutine may start, end and read.  The zero value is stopped.
type Stopwatch struct{ since atomic.Int64 } // start in nanoseconds after epoch; 0 while stopped

// epoch is the reference point for storing monotonic times as integers.
var epoch = time.Now()

// Begin starts the watch unless it runs already.
func (w *Stopwatch) Begin() { w.since.CompareAndSwap(0, int64(time.Since(epoch))) }

// End stops and resets the watch.
func (w *Stopwatch) End() { w.since.Store(0) }

// Elapsed returns the time since Begin, or 0 while the watch is stopped.
func (w *Stopwatch) Elapsed() time.Duration {
	since := w.since.Load()
	if since == 0 {
		return 0
	}
	return time.Since(epoch) - time.Duration(since)
}
