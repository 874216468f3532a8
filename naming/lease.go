package naming

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const (
	// DefaultTTL is how long a lease lasts without a renewal, by default.
	DefaultTTL = 15 * time.Second
	// MinTTL, one second, is the shortest TTL.  A lease must outlast an election, during which it
	// cannot be renewed.
	MinTTL = protocol.MinTTL
)

// Coordinator is the part of a [Client] that coordinates programs: leases, locks and transactions.
type Coordinator struct {
	client *Client
	leases *renewer
}

// Lease ties names, group members and locks to the life of this program.  If a lease is not renewed
// within its TTL, it expires, and the name server removes everything attached to it.
//
// The [Client] renews all its leases in the background with one request, every third of the
// shortest TTL.  If renewal fails for too long, because the program was paused or reaches no node,
// the lease is lost.  Lost and Context signal that a tenth of the TTL before the name server can
// expire it.
//
// A Lease is safe for concurrent use.
type Lease struct {
	id     string
	ttl    time.Duration
	client *Client
	life   context.Context // canceled when the lease is lost; not used for calls
	end    context.CancelCauseFunc

	rejoins bool // it was granted by [Coordinator.Keep]
	turns   lockTurns

	// Guarded by renewer.mu.
	until  time.Time   // when the lease counts as lost
	expiry *time.Timer // fires at until
}

// Grant returns a lease that lasts for ttl without a renewal.  ttl must be at least [MinTTL]; zero
// means [DefaultTTL].  The error is [ErrOldNodes] if a node does not support leases.
func (c *Coordinator) Grant(ctx context.Context, ttl time.Duration) (*Lease, error) {
	return c.grant(ctx, ttl, rand.Text())
}

// grant is Grant with an id that the caller has chosen.
func (c *Coordinator) grant(ctx context.Context, ttl time.Duration, id string) (*Lease, error) {
	if ttl == 0 {
		ttl = DefaultTTL
	}
	l := &Lease{id: id, ttl: ttl, client: c.client}
	l.life, l.end = context.WithCancelCause(context.WithoutCancel(ctx))
	sent := time.Now() // the server's TTL starts later, so this errs on the safe side
	err := oldNodesIfNoMethod(c.client.write(ctx, "grant", nil, ttl.Seconds(), l.id))
	if err == nil {
		err = c.leases.add(l, sent)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// TimeLeft asks the cluster for the remaining TTL of a lease.  The lease may be another program's
// if the caller has permission to revoke it.  A change of leader can extend it.
//
// The error is [ErrLeaseEnded] if the lease has ended or never existed, and [ErrOldNodes] if the
// name server lacks the method.
func (c *Coordinator) TimeLeft(ctx context.Context, id string) (time.Duration, error) {
	var seconds *float64
	switch err := c.client.read(ctx, "time_left", &seconds, id); {
	case err != nil:
		return 0, oldNodesIfNoMethod(err)
	case seconds == nil:
		return 0, fmt.Errorf("%w: %s", ErrLeaseEnded, id)
	}
	return time.Duration(*seconds * float64(time.Second)), nil
}

// ID returns the id of the lease, which programs in other languages can use too.
func (l *Lease) ID() string { return l.id }

// Left returns a lower bound of the remaining TTL, as the client computes it.
// [Coordinator.TimeLeft] asks the cluster.
func (l *Lease) Left() time.Duration {
	l.client.leases.mu.Lock()
	defer l.client.leases.mu.Unlock()
	if l.life.Err() != nil {
		return 0
	}
	return max(time.Until(l.until), 0)
}

// Lost returns a channel that is closed when the lease is lost or was revoked.
func (l *Lease) Lost() <-chan struct{} { return l.life.Done() }

// Context returns a context that is canceled with parent or when the lease is lost, in which case
// the cause is [ErrLeaseEnded].  Call cancel to release it.
func (l *Lease) Context(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	ctx, end := context.WithCancelCause(parent)
	stop := context.AfterFunc(l.life, func() { end(context.Cause(l.life)) })
	return ctx, func() { stop(); end(nil) }
}

// Revoke ends the lease and removes everything attached to it, also if ctx has already ended.
func (l *Lease) Revoke(ctx context.Context) error {
	ctx, cancel := forCleanup(ctx)
	defer cancel()
	l.client.leases.remove(l)
	if l.rejoins {
		l.client.memberships.forget(func(_ memberKey, m membership) bool { return m.lease == l })
	}
	return l.client.write(ctx, "revoke", nil, l.id)
}

// leaseArgs returns the optional last argument that attaches a lease to a call.  Without a lease it
// is left out, so that stock and older name servers accept the call.
func leaseArgs(l *Lease) []any {
	if l == nil {
		return nil
	}
	return []any{l.id}
}

// renewTimeout bounds one renewal request.
const renewTimeout = 5 * time.Second

// renewer renews the leases of a client.
type renewer struct {
	// send renews leases at the name server, and returns those that have ended.
	send func(ctx context.Context, ids []string) (gone []string, err error)

	mu     sync.Mutex // guards what follows, and the fields of leases that say so
	leases map[string]*Lease
	next   time.Time     // when to renew next
	sooner chan struct{} // size 1; tells run that next is earlier than it was
	stop   context.CancelFunc
	done   chan struct{} // closed when run returns; nil before it starts
	closed bool
}

func newRenewer(send func(context.Context, []string) ([]string, error)) *renewer {
	return &renewer{send: send, leases: map[string]*Lease{}, sooner: make(chan struct{}, 1)}
}

// hasHadLease reports whether a node has ever granted this client a lease.
func (r *renewer) hasHadLease() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.done != nil
}

// add starts to renew a lease whose grant was requested at the time sent.
func (r *renewer) add(l *Lease, sent time.Time) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return core.ErrClosed
	}
	if next := sent.Add(l.ttl / 3); len(r.leases) == 0 || next.Before(r.next) {
		r.next = next
		select {
		case r.sooner <- struct{}{}:
		default:
		}
	}
	r.leases[l.id] = l
	l.until = sent.Add(l.ttl - l.ttl/10)
	l.expiry = time.AfterFunc(time.Until(l.until), func() { r.expire(l) })
	if r.done == nil {
		var ctx context.Context
		ctx, r.stop = context.WithCancel(context.Background())
		r.done = make(chan struct{})
		go r.run(ctx)
	}
	return nil
}

// remove stops renewing a lease, and marks it lost.
func (r *renewer) remove(l *Lease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endLocked(l)
}

func (r *renewer) endLocked(l *Lease) {
	l.expiry.Stop()
	l.end(ErrLeaseEnded)
	delete(r.leases, l.id)
}

// expire marks a lease lost, unless it was renewed while its timer fired.
func (r *renewer) expire(l *Lease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !time.Now().Before(l.until) {
		r.endLocked(l)
	}
}

// run renews all leases periodically, until ctx ends.
func (r *renewer) run(ctx context.Context) {
	defer close(r.done)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		r.mu.Lock()
		timer.Reset(time.Until(r.next))
		r.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-r.sooner:
		case <-timer.C:
			r.renew(ctx)
		}
	}
}

// renew renews all leases once.
func (r *renewer) renew(ctx context.Context) {
	r.mu.Lock()
	ids := slices.Collect(maps.Keys(r.leases))
	shortest := protocol.MaxTTL
	for _, l := range r.leases {
		shortest = min(shortest, l.ttl)
	}
	r.next = time.Now().Add(shortest / 3)
	r.mu.Unlock()
	if len(ids) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(shortest/3, renewTimeout))
	defer cancel()
	sent := time.Now()
	gone, err := r.send(ctx, ids)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.next = time.Now().Add(shortest / 30)
		return
	}
	for _, id := range gone {
		if l, ok := r.leases[id]; ok {
			r.endLocked(l)
		}
	}
	for _, id := range ids {
		if l, ok := r.leases[id]; ok {
			l.until = sent.Add(l.ttl - l.ttl/10)
			l.expiry.Reset(time.Until(l.until))
		}
	}
}

// close marks all leases lost.  They expire at the name server after their TTL.
func (r *renewer) close() {
	r.mu.Lock()
	r.closed = true
	for _, l := range r.leases {
		r.endLocked(l)
	}
	done := r.done
	r.mu.Unlock()
	if done != nil {
		r.stop()
		<-done
	}
}

// keepRetryDelay is the delay between attempts of [Coordinator.Keep] to register again.
const keepRetryDelay = 500 * time.Millisecond

// Keep calls register with a lease, and again with a new one whenever the lease is lost.  So the
// registrations last as long as this program, even across an outage.  A group member that somebody
// else removes joins again within a third of the TTL.  end stops this and revokes the lease; call
// it before [Client.Close].
//
// Keep returns after the first call of register, with its error.  Later errors are logged and
// retried.
func (c *Coordinator) Keep(ctx context.Context, ttl time.Duration, register func(context.Context, *Lease) error) (end func(context.Context) error, err error) {
	lease, err := c.grantFor(ctx, ttl, register)
	if err != nil {
		return nil, err
	}
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() {
		defer close(done)
		check := time.NewTicker(lease.ttl / 3)
		defer check.Stop()
		for {
			select {
			case <-life.Done():
				return
			case <-check.C:
				asking, cancel := lease.Context(life)
				c.client.rejoin(asking, lease)
				cancel()
				continue
			case <-lease.Lost():
			}
			err := lease.Revoke(life) // the name server may still have it, and its names
			if err == nil {
				var next *Lease
				if next, err = c.grantFor(life, ttl, register); err == nil {
					lease = next
				}
			}
			switch {
			case err == nil:
				c.client.opts.Logger.Warn("a lease was lost; its entries were registered again")
			case errors.Is(err, core.ErrClosed) || !deadline.Sleep(life, keepRetryDelay):
				return
			default:
				c.client.opts.Logger.Warn("a lease was lost, and its entries are not registered again yet", slog.Any("error", err))
			}
		}
	}()
	return func(ctx context.Context) error {
		stop()
		<-done
		return lease.Revoke(ctx)
	}, nil
}

// grantFor calls register with a new lease, and revokes the lease if register fails.
func (c *Coordinator) grantFor(ctx context.Context, ttl time.Duration, register func(context.Context, *Lease) error) (*Lease, error) {
	lease, err := c.Grant(ctx, ttl)
	if err != nil {
		return nil, err
	}
	lease.rejoins = true
	if err := register(ctx, lease); err != nil {
		// Remove what was registered before the error.  If that fails too, the lease expires.
		_ = lease.Revoke(context.WithoutCancel(ctx))
		return nil, err
	}
	return lease, nil
}
