package traffic

import (
	"sync"
	"time"
)

// gap measures the time without a successful reply, while a call is in flight or after one has
// failed.  In a closed loop each caller has its own gap.  In an open loop callers are
// interchangeable and share one, so any successful reply ends the wait.  A call that a later call
// has overtaken does not keep the gap open.  Otherwise a merely slow call would count as an outage
// at the end of the load.
type gap struct {
	mu              sync.Mutex
	inFlight        int
	waiting         bool          // a call is in flight, or has failed since the last successful reply
	since           time.Duration // start of the wait, or the last successful reply if not waiting
	begun, answered time.Duration // latest due time of any begun call, and of any successful call

	_ [64]byte // padding against false sharing
}

// begin notes the start of a call with a non-negative due time.  Either failed or good must follow.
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

// good notes a successful reply at end, and returns the length of the gap that it closes.
func (g *gap) good(due, end time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	waited := g.openLocked(end)
	g.inFlight--
	g.answered = max(g.answered, due)
	g.waiting = g.inFlight > 0 && g.begun > g.answered
	g.since = max(g.since, end)
	return waited
}

// warm is like good, for a warm-up call that begin has not counted.
func (g *gap) warm(end time.Duration) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	waited := g.openLocked(end)
	g.waiting = g.waiting && g.inFlight > 0
	g.since = max(g.since, end)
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
