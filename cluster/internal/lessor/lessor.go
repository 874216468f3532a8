// Package lessor ends the leases of the registry that nobody renewed.
package lessor

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const (
	tick         = 200 * time.Millisecond // how late a lease may end
	maxEndLeases = 500                    // in one command
)

// Lessor counts the time of leases while this node leads, and ends those that nobody renewed.
//
// Only the leader knows when a lease was renewed.  So a new leader counts each lease from the
// moment at which it first sees the lease in its own term, which is after every renewal that was
// answered before.  No lease ends too early by that, though it may end late.
type Lessor struct {
	view  func() *fsm.View
	apply func(context.Context, fsm.Command) (fsm.Result, error)
	now   func() time.Time // with a monotonic clock, so that a change of the time of day does nothing

	mu      sync.Mutex        // guards what follows
	stalled time.Duration     // how long this process did not run; that time counts for no lease
	tenures map[string]tenure // by lease
	ending  map[string]bool   // leases that are being ended
	seen    *fsm.View         // by the last call of overdue; nil before the first
	due     time.Time         // no tenure ends before it
}

// tenure is the time that a lease has left.
type tenure struct {
	granted uint64        // tells the lease from an earlier one with its id
	ttl     time.Duration // with which the end was reckoned
	end     time.Time     // on a clock without Lessor.stalled
}

// New returns a Lessor that has just begun to lead.  It runs commands with apply.
func New(view func() *fsm.View, apply func(context.Context, fsm.Command) (fsm.Result, error)) *Lessor {
	return &Lessor{view: view, apply: apply, now: time.Now,
		tenures: map[string]tenure{}, ending: map[string]bool{}}
}

// Run ends leases until ctx ends.
func (l *Lessor) Run(ctx context.Context) {
	timer := time.NewTicker(tick)
	defer timer.Stop()
	for last := l.now(); ; last = l.now() {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		l.wake(l.now().Sub(last))
		if ended := l.overdue(); len(ended) > 0 {
			c := fsm.Command{Kind: fsm.KindEndLeases, Names: ended, Reason: "nobody renewed the lease"}
			_, _ = l.apply(ctx, c) // if it failed, the next tick tries again
			l.forget(ended)
		}
	}
}

// wake learns how long a tick took.  When the process or its machine stood still, renewals may wait
// in its sockets.
func (l *Lessor) wake(took time.Duration) {
	if late := took - tick; late > tick {
		l.mu.Lock()
		l.stalled += late
		l.mu.Unlock()
	}
}

// overdue returns leases that are to end, and refuses to renew them from then on.
func (l *Lessor) overdue() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now().Add(-l.stalled)
	var ids []string
	v, count := l.view(), 0
	unchanged := l.seen != nil && v.SameLeases(l.seen)
	if l.seen = v; unchanged && now.Before(l.due) {
		return nil // renewals only make leases longer
	}
	l.due = now.Add(time.Hour)
	for lease := range v.Leases() {
		count++
		t := l.tenures[lease.ID]
		if t.granted != lease.Granted || t.ttl != lease.TTL { // granted since the last look, or in an earlier term
			t = tenure{lease.Granted, lease.TTL, now.Add(lease.TTL)}
			l.tenures[lease.ID] = t
		}
		if t.end.Before(l.due) {
			l.due = t.end
		}
		if now.After(t.end) && len(ids) < maxEndLeases {
			ids = append(ids, lease.ID)
			l.ending[lease.ID] = true
		}
	}
	if count == len(l.tenures) {
		return ids
	}
	// Leases may also end by the will of their owners.
	maps.DeleteFunc(l.tenures, func(id string, _ tenure) bool { _, ok := v.Lease(id); return !ok })
	return ids
}

// forget lets leases be renewed again that could not be ended.
func (l *Lessor) forget(ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		delete(l.ending, id)
	}
}

// Renew begins the time of leases anew, and returns those that have ended.
func (l *Lessor) Renew(ids []string) (gone []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, now := l.view(), l.now().Add(-l.stalled)
	for _, id := range ids {
		lease, ok := v.Lease(id)
		if !ok || l.ending[id] {
			gone = append(gone, id)
			continue
		}
		l.tenures[id] = tenure{lease.Granted, lease.TTL, now.Add(lease.TTL)}
	}
	return gone
}
