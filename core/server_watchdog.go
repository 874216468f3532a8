package core

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// methodSpeed says whether a method is short enough to be run by the goroutine that reads requests.
//
// calls counts the measured calls up from -calmCalls, where each long one sets it back to. The
// method counts as short once it is 0 or more.
type methodSpeed struct{ calls atomic.Int32 }

const (
	shortCall = 100 * time.Microsecond
	calmCalls = 64
)

// timedCalls says how often a call beside the leading goroutine is measured: one in TimedCalls,
// since looking at the clock takes a part of a short call.
const timedCalls = 4

// newMethodSpeed returns the pace of a method that has not run yet.
func newMethodSpeed(isLong bool) *methodSpeed {
	p := new(methodSpeed)
	if isLong {
		p.tookLong()
	}
	return p
}

// isShort reports whether the method counts as short.
func (p *methodSpeed) isShort() bool { return p.calls.Load() >= 0 }

// tookLong is for what the watchdog found.
func (p *methodSpeed) tookLong() { p.calls.Store(-calmCalls) }

// took is for what was measured.
func (p *methodSpeed) took(d time.Duration) {
	if d > shortCall {
		p.tookLong()
	} else {
		p.calls.Add(1)
	}
}

// leaderStatus is what a connection and the watchdog tell each other.
type leaderStatus struct {
	// running is the number of the call that the leading goroutine runs; 0 if it runs none. Both
	// that goroutine and the one that takes over try to set it back to 0: the one that succeeds
	// leads.
	running atomic.Uint64
	// crowded is set when several requests were answered together since the watchdog looked.
	crowded atomic.Bool
	// onStall is called when a call takes long.
	onStall func(number uint64)

	seen    uint64      // Running at the last look
	watched atomic.Bool // changes under the lock of the watchdog
}

// watchdog finds calls that keep the goroutine that leads a connection from reading the next
// request. It looks only at connections on which a call ran since it looked last, and runs only
// while there are any: a thousand idle clients cost it nothing.
type watchdog struct {
	// group has the goroutines of the daemon.
	group *sync.WaitGroup

	mu     sync.Mutex // guards what follows
	active bool
	conns  []*leaderStatus // those that are watched
}

const (
	watchInterval = time.Millisecond
	calmInterval  = 10 * time.Millisecond // while clients make one call at a time: a timer that is about to fire costs each of their calls a few µs
)

// isWatched reports whether the watchdog looks at Running.
func (l *leaderStatus) isWatched() bool { return l.watched.Load() }

// add is called by the leader after it has set Running, if the connection is not watched.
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
		w.group.Go(w.watch) // the connection is a part of it as well
	}
}

// remove makes sure that nobody takes the lead of a connection any more.
func (w *watchdog) remove(l *leaderStatus) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l.watched.Store(true) // it is not added again
	w.conns = slices.DeleteFunc(w.conns, func(other *leaderStatus) bool { return other == l })
}

func (w *watchdog) watch() {
	timer := time.NewTimer(watchInterval)
	defer timer.Stop()
	for {
		if <-timer.C; w.stop() {
			return
		}
		if calls, crowded := w.check(); calls || crowded {
			timer.Reset(watchInterval)
		} else {
			timer.Reset(calmInterval)
		}
	}
}

// check takes the lead from goroutines whose call was there the last time, too. It reports whether
// there are calls, and whether some may wait for others.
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
			// A leader that sets Running from now on sees that it is not watched, or is seen here.
			l.watched.Store(false)
			if number = l.running.Load(); number == 0 {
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

// stop reports whether to stop watching, since no call has run since the last look.  So a call that
// comes alone wakes the process twice.
func (w *watchdog) stop() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.active = len(w.conns) > 0
	return !w.active
}
