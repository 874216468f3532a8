package storage

import (
	"sync/atomic"
	"time"
)

// Stopwatch is a stopwatch that any goroutine may start, end and read.  The zero value is stopped.
type Stopwatch struct {
	main lap
	side lap // for an operation that may overlap with the main one, whose end must not stop the watch
}

// lap times one operation.
type lap struct{ since atomic.Int64 } // start in nanoseconds after epoch; 0 while stopped

// epoch is the reference point for storing monotonic times as integers.
var epoch = time.Now()

// Begin starts the watch unless it runs already.
func (w *Stopwatch) Begin() { w.main.begin() }

// End stops and resets the watch.
func (w *Stopwatch) End() { w.main.end() }

// Elapsed returns the time since Begin, or 0 while the watch is stopped.  If an overlapping operation
// has run for longer, it returns the time of that.
func (w *Stopwatch) Elapsed() time.Duration { return max(w.main.elapsed(), w.side.elapsed()) }

func (l *lap) begin() { l.since.CompareAndSwap(0, int64(time.Since(epoch))) }

func (l *lap) end() { l.since.Store(0) }

func (l *lap) elapsed() time.Duration {
	since := l.since.Load()
	if since == 0 {
		return 0
	}
	return time.Since(epoch) - time.Duration(since)
}
