package deadline

import (
	"context"
	"time"
)

// UntilTick returns the time until the next multiple of period on the wall clock: more than zero,
// and at most period.  A jump of the clock shortens one period and lengthens none.
//
// This is timer coalescing.  Waking an idle process costs more than most periodic work, some
// hundred microseconds on a virtual machine, and one wake-up serves all periods that end together.
// Choose periods that are multiples of each other.
func UntilTick(period time.Duration) time.Duration {
	period = max(period, 1)
	return period - time.Duration(uint64(time.Now().UnixNano())%uint64(period))
}

// Tick returns a channel that receives once, after [UntilTick].
func Tick(period time.Duration) <-chan time.Time { return time.After(UntilTick(period)) }

// WaitTick sleeps for [UntilTick], or until ctx ends.  It returns false if ctx has ended.
func WaitTick(ctx context.Context, period time.Duration) bool {
	return Sleep(ctx, UntilTick(period))
}
