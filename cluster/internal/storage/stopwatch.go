package storage

import (
	"sync/atomic"
	"time"
)

// Stopwatch is a stopwatch that any goroutine may start, end and read.  The zero value stands still.
type Stopwatch struct{ since atomic.Int64 } // nanoseconds after epoch; 0 while it stands still

// epoch makes times of the monotonic clock fit into an integer.
var epoch = time.Now()

// Begin starts the watch unless it runs already.
func (w *Stopwatch) Begin() { w.since.CompareAndSwap(0, int64(time.Since(epoch))) }

// End stops it, and Elapsed is 0 from then on.
func (w *Stopwatch) End() { w.since.Store(0) }

// Elapsed returns the time since Begin, or 0 while the watch stands still.
func (w *Stopwatch) Elapsed() time.Duration {
	since := w.since.Load()
	if since == 0 {
		return 0
	}
	return time.Since(epoch) - time.Duration(since)
}
