package naming

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/claimant"
	"github.com/pyro-cluster/pyro-cluster/internal/client/leaderwrite"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// LockOptions configure [Coordinator.Lock].  The zero value waits until the lock is free.
type LockOptions struct {
	// Value describes the holder to others, see [Coordinator.Holder].  With the holder's address as
	// the value, a lock is a leader election.  Any value makes it one, so [Lock.Unlock] reports no loss.
	Value string
	// TTL is how long the lock stays held after this program dies.  Zero means [DefaultTTL].
	TTL time.Duration
	// Lease is the lease to attach the lock to.  If nil, the lock gets its own, with TTL.  Calls that
	// share a lease exclude each other like any others.  But only the first of them has a place in
	// the lock's queue, and the next one joins it when the first has unlocked.
	Lease *Lease
	// Wait is how long to wait for a held lock before returning [ErrLocked].  Zero means forever,
	// negative not at all.  If the nodes do not answer, Lock fails at most two seconds later.
	Wait time.Duration
}

// Lock is a distributed lock that this program holds.
//
// A paused program may lose the lock without noticing.  So pass Fence, the fencing token, to the
// resource that the lock protects, and have it reject tokens below the highest that it has seen.
type Lock struct {
	Fence uint64 // fencing token; increases with each holder

	name  string
	lease *Lease
	owned bool // the lease is for this lock alone

	reportsLoss atomic.Bool // the lock is no election, and Unlock has not been called yet

	// The fields below are used only with a shared lease.
	claim    string              // distinguishes this call from others with the lease
	requests *leaderwrite.Series // keeps a delayed request from claiming the lock after its release
	turn     *lockTurn
	release  sync.Once
	released *lockRelease
}

// lockGrace is the extra time that the nodes get to reply after [LockOptions].Wait has passed, or a
// context has ended.
const lockGrace = time.Second

// Lock acquires the lock of that name, or returns ctx's cause when ctx ends.  Waiters get the lock in
// the order of their requests, and keep waiting through an outage once a node has answered.  In an
// election, which is a lock with a Value, it is enough that a node has answered an earlier Lock or
// Grant of this client.  So a program can stand for election again after each loss.  Locks have a
// namespace of their own, and are not reentrant.
func (c *Coordinator) Lock(ctx context.Context, name string, opts LockOptions) (*Lock, error) {
	l, err := c.acquire(ctx, name, opts)
	if err != nil {
		return nil, err
	}
	l.reportsLoss.Store(opts.Value == "")
	return l, nil
}

func (c *Coordinator) acquire(ctx context.Context, name string, opts LockOptions) (*Lock, error) {
	until := time.Now().Add(opts.Wait)
	if opts.Wait != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, time.Now().Add(max(opts.Wait, lockGrace)).Add(lockGrace), errLockUnanswered)
		defer cancel()
	}
	if opts.Lease != nil {
		return c.lockShared(ctx, name, opts, until)
	}
	outlastsOutage := opts.Value != "" && c.leases.hasHadLease()
	for {
		granting, cancel := ctx, context.CancelFunc(func() {})
		if outlastsOutage || opts.Wait != 0 {
			granting, cancel = context.WithTimeout(ctx, c.client.opts.Timeout)
		}
		lease, err := c.grant(granting, &Lease{id: fsm.OneLockPrefix + rand.Text(), ttl: opts.TTL})
		cancel()
		if outlastsOutage && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
			continue
		}
		if err != nil {
			return nil, err
		}
		outlastsOutage = true

		l := &Lock{name: name, lease: lease, owned: true}
		if err = c.claim(ctx, l, opts, until); err == nil {
			return l, nil
		}
		awaitWithdrawal(l.revokeLater(ctx), err)
		if !errors.Is(err, ErrLeaseEnded) || ctx.Err() != nil {
			return nil, err
		}
	}
}

var errLockUnanswered = unanswered("lock", context.DeadlineExceeded)

func unanswered(method string, cause error) error {
	return &failover.CallError{Group: ObjectID, Method: method, Outcome: core.CallUnknown, Attempts: 1, Err: cause}
}

// revokeLater withdraws a claim in the background, so that it cannot acquire the lock later.  It
// retries for up to the lease's TTL.
func (l *Lock) revokeLater(ctx context.Context) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.lease.ttl)
		defer cancel()
		_ = l.lease.Revoke(ctx)
	}()
	return done
}

// awaitWithdrawal waits up to lockGrace for the withdrawal of a claim that failed with err.  It
// returns at once if the claim has already used up that grace period.
func awaitWithdrawal(withdrawn <-chan struct{}, err error) {
	if err == errLockUnanswered {
		return
	}
	select {
	case <-withdrawn:
	case <-time.After(lockGrace):
	}
}

// forCleanup returns ctx, or a new context with a short timeout if ctx has ended.
func forCleanup(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx.Err() == nil {
		return ctx, func() {}
	}
	return context.WithTimeout(context.WithoutCancel(ctx), lockGrace)
}

// claim waits until l is held.
func (c *Coordinator) claim(ctx context.Context, l *Lock, opts LockOptions, deadline time.Time) error {
	ctx, cancel := l.lease.Context(core.WithAnnotation(ctx, claimant.Annotation, []byte(claimant.Self())))
	defer cancel()
	for first := true; ; first = false {
		// A long poll is slow to fail over from a node that is silent, or cut off from the quorum.
		// So every claim begins with an ordinary write, and a limited wait goes on at the leader.
		nodes, poll := c.client.watches, protocol.WatchWait
		if opts.Wait != 0 {
			nodes, poll = c.client.leaderWatches, min(poll, time.Until(deadline))
		}
		if first || poll <= 0 {
			nodes, poll = c.client.writes, 0
		}
		calling, end := l.number(ctx)
		var fence *uint64
		err := withSentinel(nodes.Call(calling, "lock", &fence, l.withClaim(l.name, l.lease.id, opts.Value, poll.Seconds(), true)...))
		end()
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		case fence != nil:
			l.Fence = *fence
			return nil
		case opts.Wait != 0 && !time.Now().Before(deadline):
			return ErrLocked
		}
	}
}

// number gives an idempotency key to a request for the lock.  A lock with a lease of its own needs no
// order among its requests, because one that arrives after the release finds the lease revoked.
func (l *Lock) number(ctx context.Context) (keyed context.Context, end func()) {
	if l.owned {
		return l.lease.client.session.Number(ctx)
	}
	return l.requests.Number(ctx)
}

// Lost returns a channel that is closed when the lock is lost; see [Lease.Lost].
func (l *Lock) Lost() <-chan struct{} { return l.lease.Lost() }

// Left returns a lower bound of how long the lock stays held without a renewal; see [Lease.Left].
func (l *Lock) Left() time.Duration { return l.lease.Left() }

// Context returns a context that is canceled with parent or when the lock is lost, in which case
// the cause is [ErrLeaseEnded].  Call cancel to release it.
func (l *Lock) Context(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	return l.lease.Context(parent)
}

// Unlock releases the lock, also if ctx has already ended.  If no node answers, a lock with a lease of
// its own expires.  For one with [LockOptions].Lease, the client keeps trying in the background.  A
// second Unlock never releases the lock of a later holder.
//
// If the lock had been lost, so that another program may have held it meanwhile, the error of the
// first Unlock is [ErrLeaseEnded].  An election, which is a lock with a Value, does not report that.
func (l *Lock) Unlock(ctx context.Context) error {
	reportsLoss := l.reportsLoss.Swap(false)
	wasLost, err := l.unlock(ctx)
	if wasLost && reportsLoss {
		return errors.Join(fmt.Errorf("lock %q was lost before its release: %w", l.name, ErrLeaseEnded), err)
	}
	return err
}

func (l *Lock) unlock(ctx context.Context) (wasLost bool, err error) {
	wasLost = l.lease.hasEnded()
	if !l.owned {
		return wasLost, l.unlockShared(ctx)
	}
	existed, err := l.lease.revoke(ctx)
	// No renewal may have noticed yet that somebody has revoked the lease.  A late answer proves
	// nothing, because the lease may have expired while the request was on its way.
	wasRevoked := err == nil && !existed && l.lease.isWithinTTL()
	return wasLost || wasRevoked, err
}

// LockInfo describes the holder of a lock.
type LockInfo struct {
	Name    string
	Value   string // [LockOptions].Value of the holder
	Fence   uint64
	Since   time.Time
	Lease   string // id of the holder's lease; revoking it releases the lock
	Client  string // address from which the holder asked
	Waiting int    // how many others wait for the lock
	Process string // the holder's host and process id, as in "web-1, pid 4711"; empty if it has not sent them
}

// lockFields is a LockInfo on the wire.
type lockFields struct {
	Name    string  `pyro:"name"`
	Value   string  `pyro:"value"`
	Fence   uint64  `pyro:"fence"`
	Since   float64 `pyro:"since"` // seconds since 1970
	Lease   string  `pyro:"lease"`
	Client  string  `pyro:"client"`
	Waiting int     `pyro:"waiting"`
	Process string  `pyro:"process"`
}

func (f *lockFields) info() LockInfo {
	seconds, part := math.Modf(f.Since)
	return LockInfo{f.Name, f.Value, f.Fence, time.Unix(int64(seconds), int64(part*1e9)), f.Lease, f.Client, f.Waiting, f.Process}
}

// Holder returns the holder of a lock, which in an election is the winner.  held is false if the
// lock is free.
func (c *Coordinator) Holder(ctx context.Context, lock string) (holder LockInfo, held bool, err error) {
	var f *lockFields
	if err := c.client.read(ctx, "holder", &f, lock); err != nil || f == nil {
		return LockInfo{}, false, err
	}
	return f.info(), true, nil
}

// Locks returns the holders of the locks whose names begin with prefix, sorted by name.
func (c *Coordinator) Locks(ctx context.Context, prefix string) ([]LockInfo, error) {
	var list []lockFields
	err := c.client.read(ctx, "locks", &list, prefix)
	infos := make([]LockInfo, len(list))
	for i := range list {
		infos[i] = list[i].info()
	}
	return infos, err
}
