// Package beat makes the periodic work of a process happen at the same moments.
//
// To wake an idle process costs more than most such work: some hundred microseconds on a virtual
// machine.  So each period ends at a multiple of its length on the clock, and one waking serves all
// periods that end there.  Choose periods that are multiples of each other.
package beat

import (
	"context"
	"time"
)

// Until returns the time until the present period ends: more than zero, and at most period.  A
// change of the clock makes one period shorter, and none longer.
func Until(period time.Duration) time.Duration {
	period = max(period, 1)
	return period - time.Duration(uint64(time.Now().UnixNano())%uint64(period))
}

// After returns a channel that gets the time when the present period ends.
func After(period time.Duration) <-chan time.Time { return time.After(Until(period)) }

// Wait returns when the present period ends, or ctx does.  It reports whether ctx goes on.
func Wait(ctx context.Context, period time.Duration) bool {
	select {
	case <-After(period):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
