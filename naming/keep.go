package naming

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// keepRetryDelay is the delay between attempts of [Coordinator.Keep] to register again.
const keepRetryDelay = 500 * time.Millisecond

// Keep calls register with a lease, and again with a new one whenever the lease is lost.  So the
// registrations last as long as this program, even across an outage.  A group member that somebody
// else removes joins again within a third of the TTL.  end stops this and revokes the lease; call
// it before [Client.Close].
//
// The lease outlasts an outage if the nodes still have it afterwards, so its names stay and its
// members keep their seniority.  That does not hold once the program relies on the lease's time, by
// attaching a lock or by calling Left, Lost or Context.  Such a lease is lost as soon as it was not
// renewed in time, like one of [Coordinator.Grant].
//
// Keep returns after the first call of register, with its error.  Later errors are retried, and the
// first one after each loss is logged.
func (c *Coordinator) Keep(ctx context.Context, ttl time.Duration, register func(context.Context, *Lease) error) (end func(context.Context) error, err error) {
	k := &keeper{client: c.client, ttl: ttl, register: register}
	if k.lease, err = k.registerAnew(ctx); err != nil {
		return nil, err
	}
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for k.awaitLoss(life) && k.recover(life) {
			c.client.opts.Logger.Warn("a lease was lost; its entries were registered again")
		}
	}()
	return func(ctx context.Context) error {
		stop()
		<-done
		return k.lease.Revoke(ctx)
	}, nil
}

// keeper is the state of one call of [Coordinator.Keep].
type keeper struct {
	client   *Client
	ttl      time.Duration
	register func(context.Context, *Lease) error
	lease    *Lease
}

// awaitLoss restores vanished members until the lease is lost.  It returns false if ctx ends first.
func (k *keeper) awaitLoss(ctx context.Context) bool {
	held, cancel := k.lease.context(ctx)
	defer cancel()
	failing := map[memberKey]bool{}
	for deadline.Sleep(held, k.lease.ttl/3) {
		k.client.rejoin(held, k.lease, failing)
	}
	return ctx.Err() == nil
}

// recover replaces the lost lease.  It returns false if ctx ends or the client is closed first.
//
// The nodes may still have the lost lease, as they do after a restore.  Revoking it looks like a
// graceful shutdown to clients, which then do not wait for the name.  So the lost lease is revoked
// last, unless its locks or names may conflict with the new ones.
func (k *keeper) recover(ctx context.Context) bool {
	for isRetry := false; ; isRetry = true {
		mustRevokeFirst := isRetry || k.lease.isTimed.Load()
		err := k.replaceLease(ctx, mustRevokeFirst)
		if err == nil {
			return true
		}
		if errors.Is(err, core.ErrClosed) || !deadline.Sleep(ctx, keepRetryDelay) {
			return false
		}
		if !isRetry {
			k.client.opts.Logger.Warn("a lease was lost, and its entries are not registered again yet", slog.Any("error", err))
		}
	}
}

func (k *keeper) replaceLease(ctx context.Context, mustRevokeFirst bool) error {
	lost := k.lease
	if mustRevokeFirst {
		if err := lost.Revoke(ctx); err != nil {
			return err
		}
	}
	next, err := k.registerAnew(ctx)
	if err != nil {
		return err
	}
	k.lease = next
	if !mustRevokeFirst {
		_ = lost.Revoke(ctx) // if this fails, the lease expires
	}
	return nil
}

// registerAnew calls register with a new lease, and revokes the lease if register fails.
func (k *keeper) registerAnew(ctx context.Context) (*Lease, error) {
	lease, err := k.client.grant(ctx, &Lease{id: rand.Text(), ttl: k.ttl, isKept: true})
	if err != nil {
		return nil, err
	}
	if err := k.register(ctx, lease); err != nil {
		// Remove what was registered before the error.  If that fails too, the lease expires.
		_ = lease.Revoke(context.WithoutCancel(ctx))
		return nil, err
	}
	return lease, nil
}
