// Package suspend tells how long the machine has slept.  Go's monotonic clock and its timers stand
// still meanwhile, although the time passes for all other machines.
package suspend

import (
	"sync/atomic"
	"time"
)

// resolution hides the time that passes between the readings of two clocks.
const resolution = 10 * time.Millisecond

var (
	initial = clockGap()
	longest atomic.Int64
)

// Total returns how long the machine has slept since this program began.  It never decreases, and
// does not depend on the wall clock.
func Total() time.Duration {
	slept := int64((clockGap() - initial).Truncate(resolution))
	for {
		// A thread that is preempted between its readings sees too small a gap.
		known := longest.Load()
		if slept <= known {
			return time.Duration(known)
		}
		if longest.CompareAndSwap(known, slept) {
			return time.Duration(slept)
		}
	}
}
