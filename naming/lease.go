package naming

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/suspend"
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
// The [Client] renews all its leases in the background with one request, every third of the shortest
// TTL.  If renewal fails for too long, because the program was paused, its machine slept or it
// reaches no node, the lease is lost.  Lost and Context signal the loss early: a tenth of the TTL
// before the name server can expire the lease.
//
// A Lease is safe for concurrent use.
type Lease struct {
	id     string
	ttl    time.Duration
	client *Client
	life   context.Context // canceled when the lease is lost; not used for calls
	end    context.CancelCauseFunc

	isKept  bool        // the lease was granted by [Coordinator.Keep]
	isTimed atomic.Bool // the program relies on the TTL, so even a kept lease is lost when the TTL runs out
	turns   lockTurns

	// Guarded by renewer.mu.
	until  moment      // when the lease counts as lost
	expiry *time.Timer // fires at until
}

// Grant returns a lease that lasts for ttl without a renewal.  ttl must be at least [MinTTL]; zero
// means [DefaultTTL].  The error is [ErrOldNodes] at a stock name server, which has no leases.
func (c *Coordinator) Grant(ctx context.Context, ttl time.Duration) (*Lease, error) {
	return c.grant(ctx, &Lease{id: rand.Text(), ttl: ttl})
}

// grant is Grant for a lease whose id, TTL and kind the caller has chosen.
func (c *Coordinator) grant(ctx context.Context, l *Lease) (*Lease, error) {
	if l.ttl == 0 {
		l.ttl = DefaultTTL
	}
	l.client = c.client
	l.life, l.end = context.WithCancelCause(context.WithoutCancel(ctx))
	sent := c.leases.now() // the server's TTL starts later, so this errs on the safe side
	err := oldNodesIfNoMethod(c.client.write(ctx, "grant", nil, l.ttl.Seconds(), l.id))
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
	r := l.client.leases
	r.mu.Lock()
	defer r.mu.Unlock()
	l.isTimed.Store(true)
	return r.checkLocked(l)
}

// Lost returns a channel that is closed when the lease is lost or was revoked.
func (l *Lease) Lost() <-chan struct{} {
	l.Left() // marks the lease as timed, and ends it if it has expired
	return l.life.Done()
}

// Context returns a context that is canceled with parent or when the lease is lost, in which case
// the cause is [ErrLeaseEnded].  Call cancel to release it.
func (l *Lease) Context(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	l.Left() // marks the lease as timed, and ends it if it has expired
	return l.context(parent)
}

// context is Context for a caller that does not rely on the lease's time.
func (l *Lease) context(parent context.Context) (ctx context.Context, cancel context.CancelFunc) {
	ctx, end := context.WithCancelCause(parent)
	stop := context.AfterFunc(l.life, func() { end(context.Cause(l.life)) })
	return ctx, func() { stop(); end(nil) }
}

// Revoke ends the lease and removes everything attached to it, also if ctx has already ended.
func (l *Lease) Revoke(ctx context.Context) error {
	_, err := l.revoke(ctx)
	return err
}

// revoke is Revoke, and also reports whether the nodes still had the lease.
func (l *Lease) revoke(ctx context.Context) (existed bool, err error) {
	ctx, cancel := forCleanup(ctx)
	defer cancel()
	l.client.leases.remove(l)
	if l.isKept {
		l.client.memberships.forget(func(_ memberKey, m membership) bool { return m.lease == l })
	}
	err = l.client.write(ctx, "revoke", &existed, l.id)
	return existed, err
}

// hasEnded reports whether the lease is lost or was revoked.  Unlike Left, it does not make a kept
// lease depend on its TTL.
func (l *Lease) hasEnded() bool {
	r := l.client.leases
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checkLocked(l)
	isOnlyUnrenewed := r.closed && l.until.sub(r.now()) > 0 // the nodes keep it after the client's Close
	return l.life.Err() != nil && !isOnlyUnrenewed
}

// isWithinTTL reports whether the nodes cannot have let the lease expire yet.
func (l *Lease) isWithinTTL() bool {
	r := l.client.leases
	r.mu.Lock()
	defer r.mu.Unlock()
	return l.until.sub(r.now()) > 0
}

// leaseArgs returns the optional last argument that attaches a lease to a call.  Without a lease it
// is left out, so that a stock name server accepts the call.
func leaseArgs(l *Lease) []any {
	if l == nil {
		return nil
	}
	return []any{l.id}
}

// renewTimeout bounds one renewal request.
const renewTimeout = 5 * time.Second

// wakeCheck is how often the client checks whether the machine was suspended, and so how soon it
// notices leases that expired meanwhile.
const wakeCheck = 250 * time.Millisecond

// moment is a time on a clock that goes on while the machine sleeps.
type moment struct {
	awake time.Time
	slept time.Duration
}

func (m moment) add(d time.Duration) moment { return moment{m.awake.Add(d), m.slept} }

func (m moment) sub(other moment) time.Duration {
	return m.awake.Sub(other.awake) + m.slept - other.slept
}

// renewer renews the leases of a client.
type renewer struct {
	// send renews leases at the name server, and returns those that have ended.
	send func(ctx context.Context, ids []string) (gone []string, err error)
	// slept returns how long the machine has slept in all.
	slept func() time.Duration

	mu     sync.Mutex // guards what follows, and the fields of leases that say so
	leases map[string]*Lease
	next   time.Time     // when to renew next
	round  uint64        // counts the renewals that have begun
	sooner chan struct{} // size 1; tells run that next is earlier than it was
	stop   context.CancelFunc
	done   chan struct{} // closed when run returns; nil before it starts
	closed bool

	watchesSleep bool          // the wake timer is running, as it does while there are leases
	wake         *time.Timer   // runs checkSleep
	knownSleep   time.Duration // the result of slept at the last checkSleep
}

func newRenewer(send func(context.Context, []string) ([]string, error)) *renewer {
	return &renewer{send: send, slept: suspend.Total, leases: map[string]*Lease{}, sooner: make(chan struct{}, 1)}
}

func (r *renewer) now() moment { return moment{time.Now(), r.slept()} }

// hasHadLease reports whether a node has ever granted this client a lease.
func (r *renewer) hasHadLease() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.done != nil
}

// add starts to renew a lease whose grant was requested at the time sent.
func (r *renewer) add(l *Lease, sent moment) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return core.ErrClosed
	}
	if next := sent.awake.Add(l.ttl / 3); len(r.leases) == 0 || next.Before(r.next) {
		r.renewAtLocked(next)
	}
	r.leases[l.id] = l
	l.until = sent.add(l.ttl - l.ttl/10)
	l.expiry = time.AfterFunc(l.until.sub(r.now()), func() { r.expire(l) })
	if !r.watchesSleep {
		r.watchesSleep = true
		r.wake = time.AfterFunc(wakeCheck, r.checkSleep)
	}
	if r.done == nil {
		var ctx context.Context
		ctx, r.stop = context.WithCancel(context.Background())
		r.done = make(chan struct{})
		go r.run(ctx)
	}
	return nil
}

func (r *renewer) renewAtLocked(next time.Time) {
	r.next = next
	select {
	case r.sooner <- struct{}{}:
	default:
	}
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
	r.checkLocked(l)
}

// checkLocked returns the time that a lease has left, and marks it lost if there is none.  The
// exception is a lease that only keeps registrations: it is harmless to keep renewing that one, so
// the nodes decide when it ends.
func (r *renewer) checkLocked(l *Lease) (left time.Duration) {
	if l.life.Err() != nil {
		return 0
	}
	left = max(l.until.sub(r.now()), 0)
	outlastsOutage := l.isKept && !l.isTimed.Load()
	if left == 0 && !outlastsOutage {
		r.endLocked(l)
	}
	return left
}

// checkSleep corrects the timers if the machine has slept, since timers stop during sleep.
func (r *renewer) checkSleep() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slept := r.slept(); slept != r.knownSleep {
		r.knownSleep = slept
		for _, l := range r.leases {
			l.expiry.Reset(l.until.sub(r.now()))
		}
		r.renewAtLocked(time.Now())
	}
	r.watchesSleep = len(r.leases) > 0
	if r.watchesSleep {
		r.wake.Reset(wakeCheck)
	}
}

// run renews all leases periodically, until ctx ends.  Renewals may overlap, because a new short lease
// would be lost behind the renewal of long ones, which waits for a slow node.
func (r *renewer) run(ctx context.Context) {
	defer close(r.done)
	var renewals sync.WaitGroup
	defer renewals.Wait()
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
			if due := r.plan(); len(due.ids) > 0 {
				renewals.Go(func() { r.renew(ctx, due) })
			}
		}
	}
}

// renewal is one request that renews leases.
type renewal struct {
	round    uint64
	ids      []string
	shortest time.Duration // the shortest TTL of the leases
}

// plan returns a renewal of all leases, and sets the time of the next one.
func (r *renewer) plan() renewal {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.round++
	due := renewal{round: r.round, ids: slices.Collect(maps.Keys(r.leases)), shortest: protocol.MaxTTL}
	for _, l := range r.leases {
		due.shortest = min(due.shortest, l.ttl)
	}
	r.next = time.Now().Add(due.shortest / 3)
	return due
}

// renew sends a renewal, and records its outcome.
func (r *renewer) renew(ctx context.Context, due renewal) {
	ctx, cancel := context.WithTimeout(ctx, min(due.shortest/3, renewTimeout))
	defer cancel()
	sent := r.now()
	gone, err := r.send(ctx, due.ids)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		// Only the latest renewal is retried, or the requests would multiply during an outage.
		retry := time.Now().Add(due.shortest / 30)
		if due.round == r.round && retry.Before(r.next) {
			r.renewAtLocked(retry)
		}
		return
	}
	for _, id := range gone {
		if l, ok := r.leases[id]; ok {
			l.until = sent
			r.endLocked(l)
		}
	}
	for _, id := range due.ids {
		l, ok := r.leases[id]
		if !ok {
			continue
		}
		until := sent.add(l.ttl - l.ttl/10)
		if until.sub(l.until) > 0 { // a later renewal may have overtaken this one
			l.until = until
			l.expiry.Reset(l.until.sub(r.now()))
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
