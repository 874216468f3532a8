package namerules

import (
	"context"
	"time"
)

// HandoverTimeout is how long a successor waits for a predecessor that sends no heartbeat.  It holds
// for both kinds of active/standby servers: the members of a plain group in package naming, and the
// replicas of package replica.
const HandoverTimeout = 3 * time.Second

type ownHandoverKey struct{}

// WithOwnHandover tells naming.Serve that its caller hands the active role over by itself.
func WithOwnHandover(ctx context.Context) context.Context {
	return context.WithValue(ctx, ownHandoverKey{}, true)
}

// HasOwnHandover reports whether ctx comes from [WithOwnHandover].
func HasOwnHandover(ctx context.Context) bool { return ctx.Value(ownHandoverKey{}) != nil }
