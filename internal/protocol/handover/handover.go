// Package handover has what the two kinds of active/standby servers share: the members of a plain
// group in package naming, and the replicas of package replica.
package handover

import (
	"context"
	"time"
)

// Silence is how long a successor waits for a predecessor that sends no heartbeat.
const Silence = 3 * time.Second

type ownKey struct{}

// WithOwn tells naming.Serve that its caller hands the active role over by itself.
func WithOwn(ctx context.Context) context.Context { return context.WithValue(ctx, ownKey{}, true) }

// IsOwn reports whether ctx comes from [WithOwn].
func IsOwn(ctx context.Context) bool { return ctx.Value(ownKey{}) != nil }
