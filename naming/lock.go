package naming

import (
	"context"
	"crypto/rand"
	"errors"
	"math"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// LockOptions say how to get a lock; the zero value waits for it.
type LockOptions struct {
	// Value is what others are told of the holder ([Coordinator.Holder]), such as its
	// address.  This makes a lock an election: whoever holds it is elected.
	Value string
	// TTL is how long the lock stays with this program after its death; zero means [DefaultTTL].
	TTL time.Duration
	// Lease keeps the lock.  With nil the lock has a lease of its own, with TTL.
	Lease *Lease
	// Wait is how long to wait while somebody else has the lock; the error is then
	// [ErrLocked].  Zero means without end, negative not at all.
	Wait time.Duration
}

// Lock is a lock that this program holds.
//
// A program that stood still may lose the lock without knowing it.  So give Fence to what the lock
// protects, and have that refuse a lower one than the highest that it has seen.
type Lock struct {
	Fence uint64 // grows with each holder

	name  string
	lease *Lease
	owned bool // the lease is for this lock alone
}

// unlockTimeout bounds the withdrawal of a claim whose caller waits no more.
const unlockTimeout = time.Second

// Lock returns when this program holds the lock of that name, or with ctx's cause when ctx
// ends.  Those who wait get the lock in the order in which they have asked.  The names of locks are
// apart from all others.
func (c *Coordinator) Lock(ctx context.Context, name string, opts LockOptions) (*Lock, error) {
	for {
		l := &Lock{name: name, lease: opts.Lease, owned: opts.Lease == nil}
		if l.owned {
			var err error
			if l.lease, err = c.grant(ctx, opts.TTL, fsm.OneLockPrefix+rand.Text()); err != nil {
				return nil, err
			}
		}
		err := c.claim(ctx, l, opts)
		if err == nil {
			return l, nil
		}
		// The claim must not become the lock later.  If this fails, the end of the lease ends the
		// claim.
		giving, cancel := context.WithTimeout(context.WithoutCancel(ctx), unlockTimeout)
		_ = l.Unlock(giving)
		cancel()
		if !l.owned || !errors.Is(err, ErrLeaseEnded) || ctx.Err() != nil {
			return nil, err
		}
	}
}

// claim waits until l is held.
func (c *Coordinator) claim(ctx context.Context, l *Lock, opts LockOptions) error {
	ctx, cancel := l.lease.Context(ctx)
	defer cancel()
	deadline := time.Now().Add(opts.Wait)
	for {
		poll := protocol.WatchWait
		if opts.Wait != 0 {
			poll = max(min(poll, time.Until(deadline)), 0)
		}
		// The number keeps a call that a node reads late from claiming the lock after Unlock.
		calling, end := c.client.session.Number(ctx)
		var fence *uint64
		err := withSentinel(c.client.watches.Call(calling, "lock", &fence, l.name, l.lease.id, opts.Value, poll.Seconds(), true))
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

// Lost returns a channel that is closed when the lock is lost, as [Lease.Lost] tells.
func (l *Lock) Lost() <-chan struct{} { return l.lease.Lost() }

// Left returns how long the lock surely stays held if its lease is not renewed, as [Lease.Left]
// does.
func (l *Lock) Left() time.Duration { return l.lease.Left() }

// Context returns a context that ends with parent, and when the lock is lost.  The cause is then
// [ErrLeaseEnded].  Call cancel when you need the context no more.
func (l *Lock) Context(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	return l.lease.Context(parent)
}

// Unlock gives the lock back.
func (l *Lock) Unlock(ctx context.Context) error {
	if l.owned {
		return l.lease.Revoke(ctx)
	}
	return l.lease.client.write(ctx, "unlock", nil, l.name, l.lease.id)
}

// LockInfo tells who holds a lock.
type LockInfo struct {
	Name    string
	Value   string // [LockOptions].Value of the holder
	Fence   uint64
	Since   time.Time
	Lease   string // id; revoking it takes the lock away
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

// Holder tells who holds a lock, and so who is elected.  held is false if nobody does.
func (c *Coordinator) Holder(ctx context.Context, lock string) (holder LockInfo, held bool, err error) {
	var f *lockFields
	if err := c.client.read(ctx, "holder", &f, lock); err != nil || f == nil {
		return LockInfo{}, false, err
	}
	return f.info(), true, nil
}

// Locks tells who holds the locks whose names begin with prefix, in the order of the names.
func (c *Coordinator) Locks(ctx context.Context, prefix string) ([]LockInfo, error) {
	var list []lockFields
	err := c.client.read(ctx, "locks", &list, prefix)
	infos := make([]LockInfo, len(list))
	for i := range list {
		infos[i] = list[i].info()
	}
	return infos, err
}
