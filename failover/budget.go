package failover

import (
	"sync"
	"sync/atomic"
	"time"
)

// The retry budget is a token bucket that prevents retry storms.  A retry takes one token, and
// returns it if the call then gets a reply.  Each call adds a fifth of a token, so futile retries
// add at most a fifth to the load of a group that is down.  Below budgetReserve, the bucket also
// refills at budgetRate tokens a second: a few callers always have enough, and many callers find a
// reserve when a member dies.
//
// A retry without a token waits, unless a member has declined the call or refused it as overloaded.
const (
	budgetShare   = 5 // calls that earn one token
	budgetRate    = 10
	budgetReserve = 100
	budgetMax     = 1000
)

// budget is the retry budget.  It counts in calls: budgetShare calls make one token.
type budget struct {
	calls atomic.Int64

	mu       sync.Mutex // guards refilled
	refilled int64      // time of the last refill, nanoseconds since the proxy's epoch
}

func newBudget() *budget {
	b := new(budget)
	b.calls.Store(budgetReserve * budgetShare)
	return b
}

// deposit counts a call.
func (b *budget) deposit() {
	// Concurrent callers may overshoot the limit by their number, which is harmless.
	if b.calls.Load() < budgetMax*budgetShare {
		b.calls.Add(1)
	}
}

// withdraw takes a token, if there is one.
func (b *budget) withdraw(now int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refillLocked(now)
	if b.calls.Load() < budgetShare {
		return false
	}
	b.calls.Add(-budgetShare)
	return true
}

// refund gives tokens back.
func (b *budget) refund(tokens int) {
	b.calls.Add(int64(tokens) * budgetShare)
}

func (b *budget) refillLocked(now int64) {
	const step = int64(time.Second) / (budgetRate * budgetShare)
	steps := (now - b.refilled) / step
	if steps <= 0 {
		return
	}
	b.refilled += steps * step
	if room := budgetReserve*budgetShare - b.calls.Load(); room > 0 {
		b.calls.Add(min(steps, room))
	}
}
