package naming

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// LockOptions configure [Coordinator.Lock].  The zero value waits until the lock is free.
type LockOptions struct {
	// Value describes the holder to others, see [Coordinator.Holder].  With the holder's address as
	// the value, a lock is a leader election.
	Value string
	// TTL is how long the lock stays held after this program dies.  Zero means [DefaultTTL].
	TTL time.Duration
	// Lease is the lease to attach the lock to.  If nil, the lock gets its own, with TTL.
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
}

// lockGrace is the time that the nodes have for a reply that its caller no longer waits for: after
// [LockOptions].Wait, or after a context has ended.
const lockGrace = time.Second

// Lock acquires the lock of that name, or returns ctx's cause when ctx ends.  Waiters get the lock
// in the order of their requests, and outlast an outage once a node has answered.  Locks have a
// namespace of their own.
func (c *Coordinator) Lock(ctx context.Context, name string, opts LockOptions) (*Lock, error) {
	until := time.Now().Add(opts.Wait)
	if opts.Wait != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, time.Now().Add(max(opts.Wait, lockGrace)).Add(lockGrace), errLockUnanswered)
		defer cancel()
	}
	for again := false; ; again = true {
		l := &Lock{name: name, lease: opts.Lease, owned: opts.Lease == nil}
		var err error
		if l.owned {
			granting, cancel := ctx, context.CancelFunc(func() {})
			if again || opts.Wait != 0 {
				granting, cancel = context.WithTimeout(ctx, c.client.opts.Timeout)
			}
			l.lease, err = c.grant(granting, opts.TTL, fsm.OneLockPrefix+rand.Text())
			cancel()
		} else {
			err = l.awaitWithdrawal(ctx)
		}
		if again && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
			continue
		} else if err != nil {
			return nil, err
		}
		if err = c.claim(ctx, l, opts, until); err == nil {
			return l, nil
		}
		if withdrawn := l.withdraw(ctx); err != errLockUnanswered {
			select {
			case <-withdrawn:
			case <-time.After(lockGrace):
			}
		}
		if !l.owned || !errors.Is(err, ErrLeaseEnded) || ctx.Err() != nil {
			return nil, err
		}
	}
}

var errLockUnanswered = &failover.CallError{Group: ObjectID, Method: "lock", Outcome: core.CallUnknown, Attempts: 1, Err: context.DeadlineExceeded}

// withdraw takes a claim back in the background, or it might get the lock later.  It tries for as
// long as the claim's lease can last.
func (l *Lock) withdraw(ctx context.Context) <-chan struct{} {
	done := make(chan struct{})
	l.lease.withdrawals.Store(l.name, done)
	go func() {
		defer close(done)
		defer l.lease.withdrawals.CompareAndDelete(l.name, done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.lease.ttl)
		defer cancel()
		_ = l.Unlock(ctx)
	}()
	return done
}

// awaitWithdrawal keeps the withdrawal of an earlier claim from releasing this one.
func (l *Lock) awaitWithdrawal(ctx context.Context) error {
	if done, ok := l.lease.withdrawals.Load(l.name); ok {
		select {
		case <-done.(chan struct{}):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// forCleanup returns ctx, or a short replacement if it has ended.
func forCleanup(ctx context.Context) (context.Context, context.CancelFunc) {
	if ctx.Err() == nil {
		return ctx, func() {}
	}
	return context.WithTimeout(context.WithoutCancel(ctx), lockGrace)
}

// claim waits until l is held.
func (c *Coordinator) claim(ctx context.Context, l *Lock, opts LockOptions, deadline time.Time) error {
	ctx, cancel := l.lease.Context(ctx)
	defer cancel()
	for first := true; ; first = false {
		// A long poll is slow to leave a node that is cut off from the quorum.  So a limited wait
		// begins with an ordinary write, and goes on at the leader.
		nodes, poll := c.client.watches, protocol.WatchWait
		if opts.Wait != 0 {
			nodes, poll = c.client.leaderWatches, min(poll, time.Until(deadline))
			if first || poll <= 0 {
				nodes, poll = c.client.writes, 0
			}
		}
		// The idempotency key keeps a delayed request from claiming the lock after Unlock.
		calling, end := c.client.session.Number(ctx)
		var fence *uint64
		err := withSentinel(nodes.Call(calling, "lock", &fence, l.name, l.lease.id, opts.Value, poll.Seconds(), true))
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

// Lost returns a channel that is closed when the lock is lost; see [Lease.Lost].
func (l *Lock) Lost() <-chan struct{} { return l.lease.Lost() }

// Left returns a lower bound of how long the lock stays held without a renewal; see [Lease.Left].
func (l *Lock) Left() time.Duration { return l.lease.Left() }

// Context returns a context that is canceled with parent or when the lock is lost, in which case
// the cause is [ErrLeaseEnded].  Call cancel to release it.
func (l *Lock) Context(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	return l.lease.Context(parent)
}

// Unlock releases the lock, also if ctx has already ended.
func (l *Lock) Unlock(ctx context.Context) error {
	if l.owned {
		return l.lease.Revoke(ctx)
	}
	ctx, cancel := forCleanup(ctx)
	defer cancel()
	return l.lease.client.write(ctx, "unlock", nil, l.name, l.lease.id)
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
}

func (f *lockFields) info() LockInfo {
	seconds, part := math.Modf(f.Since)
	return LockInfo{f.Name, f.Value, f.Fence, time.Unix(int64(seconds), int64(part*1e9)), f.Lease, f.Client, f.Waiting}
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
