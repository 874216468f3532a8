package deadline

import (
	"context"
	"time"
)

// HasEnded reports whether ctx is done, or so close to its deadline that a call may have failed for that reason.
// After a failed call, ctx.Err alone is not enough: a socket's timer may fire before that of the context, and a
// server gets the deadline in whole milliseconds.
func HasEnded(ctx context.Context) bool {
	end, isBounded := ctx.Deadline()
	return ctx.Err() != nil || (isBounded && time.Until(end) <= time.Millisecond)
}
