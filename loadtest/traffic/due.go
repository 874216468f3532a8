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
