package main

import (
	"fmt"
	"time"
)

// settling is the start of the warm-up, in which calls may be late because they open connections.
const settling = time.Second

// tally is the result of one system in one round.
type tally struct {
	// calls, failed and late count the calls that ended after the fault.  A failed call is not also late.
	calls, failed, late int
	// noise counts the calls that were failed or late before the fault, as on a busy machine.
	noise int
	// runs counts how often the method has begun after the fault.  It is zero unless all servers got the fault.
	runs int
}

func (t tally) String() string {
	return fmt.Sprintf("%d failed and %d late of %d; %d before the fault", t.failed, t.late, t.calls, t.noise)
}

// count classifies the calls of a run.  Latency counts from when a call was due, so a client that falls
// behind its schedule hides nothing.  It fails if the victim answered less than a tenth of the warm-up's
// calls, because a client that avoided it by chance would have an advantage.
func count(calls []call, m method) (tally, error) {
	var t tally
	var beforeFault, byVictim int
	for _, c := range calls {
		isFailed := c.Server == nil
		lateAt := seconds(c.Due) + m.work + lateness
		isLate := !isFailed && seconds(c.Ended) > lateAt

		// A call that was overdue when the fault came is noise even if it ended afterwards, as in a backlog.
		isSettled := seconds(c.Due) >= settling
		precedesFault := min(seconds(c.Ended), lateAt) < warmUp
		if isSettled && precedesFault && (isFailed || isLate) {
			t.noise++
		}

		if seconds(c.Ended) < warmUp {
			beforeFault++
			if !isFailed && *c.Server == victim {
				byVictim++
			}
			continue
		}

		t.calls++
		if isFailed {
			t.failed++
		}
		if isLate {
			t.late++
		}
	}
	hadItsShare := byVictim > 0 && byVictim >= beforeFault/10
	if !hadItsShare {
		return tally{}, fmt.Errorf("before its fault, the server answered only %d of %d calls", byVictim, beforeFault)
	}
	return t, nil
}
