package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	leaseTick    = 250 * time.Millisecond // how late a lease may end
	maxEndLeases = 500                    // the most leases that one command ends
)

// lessor tracks the TTLs of leases while this node leads, and expires those that nobody renewed.
//
// Only the leader knows when a lease was renewed, so a new leader counts each lease from the moment
// at which it first sees it.  Every renewal that an earlier leader acknowledged was sent before
// that.  So no lease expires early, though it may expire late.
type lessor struct {
	view  func() *fsm.View
	apply func(context.Context, fsm.Command) (fsm.Result, error)
	now   func() time.Time // monotonic, so that setting the wall clock expires nothing

	mu      sync.Mutex            // guards what follows
	stalled time.Duration         // how long this process did not run; that time counts for no lease
	terms   map[string]*leaseTerm // keyed by lease id
	ending  map[string]bool       // leases that are being ended
	seen    *fsm.View             // the view that terms is in sync with, or nil
	due     time.Time             // no lease expires before this time
}

// leaseTerm is the time that a lease has left.
type leaseTerm struct {
	granted   uint64        // distinguishes the lease from an earlier one with its id
	ttl       time.Duration // the TTL from which end was computed
	end       time.Time     // expiry, on a clock that excludes lessor.stalled
	renewable bool
}

func newLeaseTerm(lease *fsm.Lease, now time.Time) *leaseTerm {
	return &leaseTerm{lease.Granted, lease.TTL, now.Add(lease.TTL), lease.Renewable()}
}

// newLessor returns the lessor for a new term.  It runs commands with apply.
func newLessor(view func() *fsm.View, apply func(context.Context, fsm.Command) (fsm.Result, error)) *lessor {
	return &lessor{view: view, apply: apply, now: time.Now,
		terms: map[string]*leaseTerm{}, ending: map[string]bool{}}
}

// Run expires leases until ctx ends.
func (l *lessor) Run(ctx context.Context) {
	for last := l.now(); deadline.WaitTick(ctx, leaseTick); last = l.now() {
		l.wake(l.now().Sub(last))
		if ended := l.overdue(); len(ended) > 0 {
			c := fsm.Command{Kind: fsm.KindExpireLeases, Names: ended, Reason: "the lease expired"}
			_, _ = l.apply(ctx, c) // if it failed, the next tick tries again
			l.forget(ended)
		}
	}
}

// wake records how long a tick took.  Time in which the process or its machine was paused counts
// for no lease, since renewals may be waiting in its sockets.
func (l *lessor) wake(took time.Duration) {
	if late := took - leaseTick; late > leaseTick {
		l.mu.Lock()
		l.stalled += late
		l.mu.Unlock()
	}
}

// overdue returns expired leases, and refuses to renew them from then on.
func (l *lessor) overdue() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now().Add(-l.stalled)
	if v := l.view(); !l.knows(v) {
		l.learn(v, now)
	} else {
		l.seen = v // an old view would pin much memory
		if now.Before(l.due) {
			return nil // renewals only make leases longer
		}
	}

	var ids []string
	l.due = now.Add(time.Hour)
	for id, t := range l.terms {
		if t.end.Before(l.due) {
			l.due = t.end
		}
		if now.After(t.end) && len(ids) < maxEndLeases {
			ids = append(ids, id)
			l.ending[id] = true
		}
	}
	slices.Sort(ids)
	return ids
}

// knows reports whether l.terms is in sync with the leases in v.
func (l *lessor) knows(v *fsm.View) bool { return l.seen != nil && v.SameLeases(l.seen) }

// learn brings l.terms in sync with the leases in v.
func (l *lessor) learn(v *fsm.View, now time.Time) {
	count := 0
	for lease := range v.Leases() {
		count++
		// Start the countdown of a lease that was granted since the last tick, or in an earlier term.
		if t := l.terms[lease.ID]; t == nil || t.granted != lease.Granted || t.ttl != lease.TTL {
			l.terms[lease.ID] = newLeaseTerm(&lease, now)
		}
	}
	l.seen = v
	if count != len(l.terms) { // owners may have revoked leases
		maps.DeleteFunc(l.terms, func(id string, _ *leaseTerm) bool { _, ok := v.Lease(id); return !ok })
	}
}

// forget clears the ending mark, so that a lease can be renewed again if ending it failed.
func (l *lessor) forget(ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		delete(l.ending, id)
	}
}

// Renew restarts the TTLs of leases, and returns the ids of the leases that have ended.  A lease that
// is not renewable counts as ended for its owner, and keeps its locks and names until its time is
// over.
func (l *lessor) Renew(ids []string) (gone []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, now := l.view(), l.now().Add(-l.stalled)
	known := l.knows(v) // fast path: skips the lookups in the view, which are most of the work
	for _, id := range ids {
		var t *leaseTerm
		if known {
			t = l.terms[id]
		} else if lease, ok := v.Lease(id); ok && lease.Renewable() && !l.ending[id] {
			t = newLeaseTerm(&lease, now)
			l.terms[lease.ID] = t
			l.seen = nil // l.terms no longer matches any view
		}
		if t == nil || !t.renewable || l.ending[id] {
			gone = append(gone, id)
		} else {
			t.end = now.Add(t.ttl)
		}
	}
	return gone
}

// Left returns how long a lease lasts if nobody renews it.  It returns 0 only if the lease has ended
// or never existed: a lease whose time is just over can be renewed until the next tick.
func (l *lessor) Left(id string) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	lease, ok := l.view().Lease(id)
	if !ok || l.ending[id] {
		return 0
	}
	t := l.terms[id]
	if t == nil || t.granted != lease.Granted || t.ttl != lease.TTL {
		return lease.TTL // the countdown starts at the next tick
	}
	return max(t.end.Sub(l.now().Add(-l.stalled)), time.Millisecond)
}
