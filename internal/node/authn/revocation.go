package authn

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// RecheckInterval is the time between two checks of the secret of an open connection or stream.  That
// ends only after two failures in a row, because a file lacks some lines while it is being rewritten.
const RecheckInterval = 2500 * time.Millisecond

// Revoked reports whether the secret that the client presented has been removed since.
func (id Identity) Revoked() bool { return id.isRevokedFor(context.Background()) }

// isRevokedFor is Revoked for a check that also looks at the [core.CallInfo] of ctx.
func (id Identity) isRevokedFor(ctx context.Context) bool {
	return id.check != nil && auth.RecheckContext(ctx, id.check, id.secret) != nil
}

// UntilRevoked returns a context that ends within two [RecheckInterval] after the secret is removed.
func (id Identity) UntilRevoked(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	var recheck func()
	wasRevoked := false
	recheck = func() {
		if ctx.Err() != nil {
			return
		}
		isRevoked := id.Revoked()
		if isRevoked && wasRevoked {
			cancel()
			return
		}
		wasRevoked = isRevoked
		time.AfterFunc(RecheckInterval, recheck)
	}
	first := time.AfterFunc(RecheckInterval, recheck)
	return ctx, func() {
		first.Stop()
		cancel()
	}
}

// ExpelRevoked ends each connection of d within three [RecheckInterval] after its secret is removed.
// It returns when ctx ends.  The daemon must admit its clients by [Policy.ValidateHandshake].
func (p Policy) ExpelRevoked(ctx context.Context, d *core.Daemon) {
	if p.Secret == nil {
		return
	}
	var wasRevoked map[string]bool
	for deadline.Sleep(ctx, RecheckInterval) {
		isRevoked := map[string]bool{} // by secret, since thousands of connections may share one
		d.ExpelClients(ctx, RecheckInterval, func(ctx context.Context) bool {
			id := FromContext(ctx)
			if _, isKnown := isRevoked[id.secret]; !isKnown {
				isRevoked[id.secret] = id.isRevokedFor(ctx)
			}
			return isRevoked[id.secret] && wasRevoked[id.secret]
		})
		wasRevoked = isRevoked
	}
}
