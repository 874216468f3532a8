package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// lockTTL is short, so that leases end while nodes are down.
const lockTTL = 2 * time.Second

// locks is what programs did that took turns by locks, and a checker of it.
type locks struct {
	mu      sync.Mutex // guards what follows
	holders map[string]*holder
	fences  map[string]uint64 // the highest fencing token of each lock
	taken   int
	writes  []write
	errs    []error
}

// holder has a lock, as far as it can know.
type holder struct {
	client int
	lease  *naming.Lease
	fence  uint64
}

// write is one that the name server has accepted, since the writer held a lock.
type write struct {
	lock            string
	revision, fence uint64
}

// StartLocks has clients take turns by locks whose leases may expire, and write with fencing tokens.
func (c *Clients) StartLocks() {
	l := &locks{holders: map[string]*holder{}, fences: map[string]uint64{}}
	c.start("locks", 3, l.run)
	c.enough["writes under locks"] = l.isEnough
	c.checks = append(c.checks, func() { l.check(c.t) })
}

// run takes locks, writes and gives them back, as one client, until ctx ends.
func (l *locks) run(ctx context.Context, t *testing.T, c *client) {
	ns := c.Naming(t)
	defer ns.Close()
	for c.pause(ctx, 0) {
		if lease, err := ns.Grant(ctx, lockTTL); err == nil {
			for c.pause(ctx, 0) && lease.Left() > 0 {
				c.note(l.hold(ctx, ns, c, lease, fmt.Sprintf("chaos.lock.%d", c.random.IntN(2))))
			}
		}
	}
}

// hold waits for a lock, writes while it has it, and gives it back.
func (l *locks) hold(ctx context.Context, ns *naming.Client, c *client, lease *naming.Lease, name string) error {
	lock, err := ns.Lock(ctx, name, naming.LockOptions{Lease: lease, Value: fmt.Sprint(c.id)})
	if err != nil {
		return err
	}
	h := &holder{c.id, lease, lock.Fence}
	l.enter(name, h)
	c.pause(ctx, 0)
	var t naming.Transaction
	t.IfHeld(lock)
	t.Register(name, python.URI{Protocol: "PYRO", Object: fmt.Sprint(c.id), Host: "localhost", Port: 1})
	revision, err := ns.Transact(ctx, &t)
	l.leave(name, h, revision, err)
	_ = lock.Unlock(ctx) // if it fails the lock goes with the lease, which must do no harm
	return err
}

// enter notes a holder.  There must be no other one that may still believe in its lock, and its
// fence must be higher than all before.
func (l *locks) enter(lock string, h *holder) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken++
	other := l.holders[lock]
	isHeld := other != nil && other.lease.Left() > 0
	if h.lease.Left() == 0 {
		return // the lock was lost again, and others may have had it since
	}
	if isHeld {
		l.errs = append(l.errs, fmt.Errorf("client %d got %s with fence %d while client %d had it with fence %d", h.client, lock, h.fence, other.client, other.fence))
	}
	if h.fence <= l.fences[lock] {
		l.errs = append(l.errs, fmt.Errorf("client %d got %s with fence %d after fence %d", h.client, lock, h.fence, l.fences[lock]))
	}
	l.fences[lock] = h.fence
	l.holders[lock] = h
}

// leave notes that a holder is about to give its lock back, and what became of its write.
func (l *locks) leave(lock string, h *holder, revision uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holders[lock] == h {
		delete(l.holders, lock)
	}
	switch {
	case err == nil:
		l.writes = append(l.writes, write{lock, revision, h.fence})
	case errors.Is(err, naming.ErrConflict) && h.lease.Left() > 0:
		l.errs = append(l.errs, fmt.Errorf("client %d had %s with fence %d, and its write was refused: %w", h.client, lock, h.fence, err))
	}
}

// isEnough reports whether there are enough writes to check.
func (l *locks) isEnough() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.writes) >= 10
}

// check checks that writes came in the order of the fences.
func (l *locks) check(t *testing.T) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	t.Logf("locks: taken %d times, %d writes", l.taken, len(l.writes))
	for _, err := range l.errs {
		t.Errorf("locks: %v", err)
	}
	slices.SortFunc(l.writes, func(a, b write) int { return cmp.Compare(a.revision, b.revision) })
	highest := map[string]uint64{}
	for _, w := range l.writes {
		if w.fence < highest[w.lock] {
			t.Errorf("locks: a write with fence %d of %s came after one with fence %d", w.fence, w.lock, highest[w.lock])
		}
		highest[w.lock] = w.fence
	}
}
