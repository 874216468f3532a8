package failover

import (
	"math"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// timeoutMemory is how long a method may still hang at a member after it has answered again.  One
// answer proves little, since a broken connection in the member's pool makes only some calls hang.
const timeoutMemory = 30 * time.Second

// streak counts the calls of one method that have failed in a row at one member.  It is kept for each
// method, because a member that has lost its database still answers the methods that need none.
type streak struct {
	length       int
	mayHangUntil int64 // set by a call that got no answer
}

// extendStreak records the outcome of a call, after succeed has noted its reply.  A success ends the streak.
func (r *replica) extendStreak(method string, outcome core.CallOutcome) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, hasFailedBefore := r.streaks[method]
	if outcome == core.CallOK && !hasFailedBefore {
		return
	}
	if outcome == core.CallOK {
		s.length = 0
	} else {
		s.length++
	}
	if outcome == core.CallUnknown {
		s.mayHangUntil = math.MaxInt64
	} else {
		s.mayHangUntil = min(s.mayHangUntil, r.answered+int64(timeoutMemory))
	}
	isFull := !hasFailedBefore && len(r.streaks) >= maxMeasuredMethods
	if r.streaks == nil || isFull {
		r.streaks = make(map[string]streak)
	}
	r.streaks[method] = s
}

// recentFailures returns the streak of a method, and the statistics of all methods.
func (r *replica) recentFailures(method string) (streak, failureStats) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.streaks[method], r.failures
}
