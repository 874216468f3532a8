package socket

import (
	"sync/atomic"
	"time"
)

const (
	busyReads  = 16 // so many within busyWithin make a process busy
	busyWithin = 2 * time.Millisecond
	busyPeriod = 10 * time.Millisecond // the longest that the monitor sleeps while it is busy
)

// activity keeps a timer running while a process reads from its sockets all the time.  The timer
// wakes the monitor in place of the reads.
type activity struct {
	timed atomic.Bool  // the timer runs
	used  atomic.Bool  // there was a read since it was set
	reads atomic.Int64 // while it did not run
	since atomic.Int64 // when the latest busyReads of them began, in nanoseconds since 1970
}

// process is that of all sockets, since there is one monitor.
var process activity

// read counts a read, and reports whether it may be unseen.
func (a *activity) read() bool {
	if a.timed.Load() {
		if !a.used.Load() {
			a.used.Store(true)
		}
		return true
	}
	if a.reads.Add(1)%busyReads == 0 {
		now := time.Now().UnixNano()
		if now-a.since.Swap(now) < int64(busyWithin) && !a.timed.Swap(true) {
			time.AfterFunc(busyPeriod, a.look)
		}
	}
	return false // so the monitor learns of the timer
}

// look sets the timer again if there were reads.
func (a *activity) look() {
	if a.used.Swap(false) {
		time.AfterFunc(busyPeriod, a.look)
	} else {
		a.timed.Store(false)
	}
}
