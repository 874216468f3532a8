package traffic

import (
	"context"
	"time"
)

type dueKey struct{}

// Due returns when the call with this context was due.  It reports false in the warm-up, and unless
// the [Work] has NeedsDue.
func Due(ctx context.Context) (time.Time, bool) {
	due, ok := ctx.Value(dueKey{}).(time.Time)
	return due, ok
}

type warmupKey struct{}

// InWarmup reports whether the call with this context was due in the warm-up.
func InWarmup(ctx context.Context) bool { return ctx.Value(warmupKey{}) != nil }
