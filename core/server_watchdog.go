package core

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// methodSpeed tracks whether a method is short enough for the leader to run it inline.
//
// A slow call sets calls to -calmCalls, and each timed short call adds one.  The method counts as
// short while calls is not negative.
type methodSpeed struct {
	calls   atomic.Int32
	oneways atomic.Int32 // oneway calls since the last stall, up to provenCalls
}

const (
	shortCall = 100 * time.Microsecond
	calmCalls = 64
)

// timedCalls is the sampling rate: one in timedCalls asynchronous calls is timed, because reading
// the clock is a noticeable part of a short call.
const timedCalls = 4

// newMethodSpeed returns the state of a method that has not run yet.
func newMethodSpeed(isLong bool) *methodSpeed {
	p := new(methodSpeed)
	if isLong {
		p.tookLong()
	}
	return p
}

// isShort reports whether the method counts as short.
func (p *methodSpeed) isShort() bool { return p.calls.Load() >= 0 }

// tookLong records a slow call.
func (p *methodSpeed) tookLong() { p.calls.Store(-calmCalls) }

// took records the duration of a timed call.
func (p *methodSpeed) took(d time.Duration) {
	if d > shortCall {
		p.tookLong()
	} else {
		p.calls.Add(1)
	}
}

// provenCalls is how many oneway calls in a row must run without a stall, before one is forgiven.
const provenCalls = 1024

// ranOneway records a oneway call of a Go value that the leader has run without a stall.
func (p *methodSpeed) ranOneway() {
	if p.oneways.Load() < provenCalls {
		p.oneways.Add(1)
	}
}

// stalledOneway records such a call that has stalled the leader.  After many short calls, the likely
// cause is the scheduler or the garbage collector, so only a second stall makes the method slow.
// Otherwise a flood would start a thousand goroutines, whose stacks cause the next collection.
func (p *methodSpeed) stalledOneway() {
	shortInRow := p.oneways.Swap(0)
	if shortInRow < provenCalls {
		p.tookLong()
	}
}

// leaderStatus is the state that a [muxServer] shares with the watchdog.
type leaderStatus struct {
	// running is the number of the call that the leader runs, or 0.  The leader and the watchdog
	// both try to swap it back to 0.  If the watchdog wins, it starts a new leader.
	running atomic.Uint64
	// crowded is set if several requests were answered together since the last check.
	crowded atomic.Bool
	// onStall is called if a call spans two checks.
	onStall func(number uint64)

	seen    uint64      // value of running at the last check
	watched atomic.Bool // changes under the lock of the watchdog
}

// watchdog finds slow calls that keep a connection's leader from reading the next request.  It
// checks only connections that ran a call since the last check, and its goroutine runs only while
// there are any, so idle clients cost nothing.
type watchdog struct {
	// group counts the daemon's goroutines.
	group *sync.WaitGroup

	mu     sync.Mutex // guards what follows
	active bool
	conns  []*leaderStatus // the watched connections
}

const (
	watchInterval = time.Millisecond
	// calmInterval applies while clients make one call at a time.  It is longer, because a timer
	// that is about to fire costs each call a few µs.
	calmInterval = 10 * time.Millisecond
)

// isWatched reports whether the watchdog checks l.
func (l *leaderStatus) isWatched() bool { return l.watched.Load() }

// add watches a connection.  The leader calls it after setting running.
func (w *watchdog) add(l *leaderStatus) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.watched.Load() {
		return
	}
	l.watched.Store(true)
	w.conns = append(w.conns, l)
	if !w.active {
		w.active = true
		w.group.Go(w.watch) // cannot race with Wait: the connection is still counted in group
	}
}

// remove stops watching a connection for good, so that no new leader is started.
func (w *watchdog) remove(l *leaderStatus) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l.watched.Store(true) // keeps add from adding l again
	w.conns = slices.DeleteFunc(w.conns, func(other *leaderStatus) bool { return other == l })
}

func (w *watchdog) watch() {
	timer := time.NewTimer(watchInterval)
	defer timer.Stop()
	for {
		<-timer.C
		if w.stop() {
			return
		}
		calls, crowded := w.check()
		if calls || crowded {
			timer.Reset(watchInterval)
		} else {
			timer.Reset(calmInterval)
		}
	}
}

// check replaces the leaders that were running the same call at the last check.  It reports whether
// any call is running, and whether any connection is crowded.
func (w *watchdog) check() (calls, crowded bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conns = slices.DeleteFunc(w.conns, func(l *leaderStatus) bool {
		if l.crowded.Load() {
			l.crowded.Store(false)
			crowded = true
		}
		number := l.running.Load()
		if number == 0 {
			// Clear watched, and then read running again.  A leader that starts a call concurrently
			// either sees the cleared flag and calls add, or is seen by the second read.  Otherwise
			// its call could stall unwatched.
			l.watched.Store(false)
			number = l.running.Load()
			if number == 0 {
				return true
			}
			l.watched.Store(true)
		}
		calls = true
		if number == l.seen {
			l.onStall(number)
		}
		l.seen = number
		return false
	})
	return calls, crowded
}

// stop reports whether the goroutine should end, because no connection is watched.  An isolated call
// thus costs two timer wake-ups: one to drop its connection, and one to stop.
func (w *watchdog) stop() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.active = len(w.conns) > 0
	return !w.active
}
