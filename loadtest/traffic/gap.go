package traffic

import (
	"sync"
	"time"
)

// gap measures how long successful replies stay away while a call waits for one, or has failed.  In a
// closed loop each caller has one: it waits, and calls again, until a successful reply comes.  In an
// open loop all callers share one.  There a caller is just a hand that is free for whatever call is due
// next, so any successful reply ends the wait of all.  A call that a later one has overtaken is just slow,
// and keeps nobody waiting: otherwise it would be a gap at the end of the load.
type gap struct {
	mu              sync.Mutex
	inFlight        int
	waiting         bool          // a call is in flight, or has failed since the last successful reply
	since           time.Duration // start of the wait; without one, the last successful reply
	begun, answered time.Duration // when the latest call that began, and that succeeded, was due

	_ [64]byte // keeps that of the next caller off the cache line
}

// begin notes a call that was due at due, at least 0.  It ends with failed or good.
func (g *gap) begin(due time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.begun = max(g.begun, due)
	g.inFlight++
	if !g.waiting {
		g.waiting, g.since = true, max(g.since, due)
	}
}

// failed notes that a call got no successful reply.
func (g *gap) failed() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight--
}

// good returns how long it was until a successful reply at end to a call that was due at due.
func (g *gap) good(due, end time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	waited := g.openLocked(end)
	g.inFlight--
	g.answered = max(g.answered, due)
	g.waiting, g.since = g.inFlight > 0 && g.begun > g.answered, max(g.since, end)
	return waited
}

// warm is good for a call of the warm-up, which begin has not noted.
func (g *gap) warm(end time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	waited := g.openLocked(end)
	g.waiting, g.since = g.waiting && g.inFlight > 0, max(g.since, end)
	return waited
}

// open returns how long the wait has lasted at end; 0 if there is none.
func (g *gap) open(end time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.openLocked(end)
}

func (g *gap) openLocked(end time.Duration) time.Duration {
	if !g.waiting {
		return 0
	}
	return max(0, end-g.since)
}
