package socket

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	busyReads  = 16 // this many reads within busyWithin make a process busy
	busyWithin = 2 * time.Millisecond
	busyPeriod = 10 * time.Millisecond // the longest that sysmon sleeps in a busy process
)

// activity keeps a timer running while a process reads from its sockets continuously.  The timer
// wakes sysmon, so the reads need not.
type activity struct {
	timedCalls atomic.Int32 // calls of [Timed] that have not ended
	timed      atomic.Bool  // the timer runs
	used       atomic.Bool  // there was a read since the timer was set
	reads      atomic.Int64 // number of reads while the timer was not running
	since      atomic.Int64 // start of the current batch of busyReads reads, in Unix nanoseconds
}

// process counts the reads of all sockets, since a process has only one sysmon.
var process activity

// Timed declares that, until end is called, the process always has a timer due within a fraction of
// a second.  All reads of a [Reader] are then raw system calls, and a goroutine that a read starts
// may keep its processor until that timer fires.  So Timed does nothing if there is only one
// processor.
func Timed() (end func()) {
	if runtime.GOMAXPROCS(0) == 1 {
		return func() {}
	}
	process.timedCalls.Add(1)
	return func() { process.timedCalls.Add(-1) }
}

// read counts a read, and reports whether it may be a raw system call.
func (a *activity) read() bool {
	if a.timedCalls.Load() > 0 {
		return true
	}
	if a.timed.Load() {
		if !a.used.Load() {
			a.used.Store(true)
		}
		return true
	}
	if a.reads.Add(1)%busyReads == 0 {
		now := time.Now().UnixNano()
		elapsed := now - a.since.Swap(now)
		if elapsed < int64(busyWithin) && !a.timed.Swap(true) {
			time.AfterFunc(busyPeriod, a.look)
		}
	}
	return false // an ordinary read wakes sysmon, which then sees the timer
}

// look sets the timer again if there were reads.
func (a *activity) look() {
	if a.used.Swap(false) {
		time.AfterFunc(busyPeriod, a.look)
	} else {
		a.timed.Store(false)
	}
}
