package replica

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Release.  A stopping replica leaves the group, drains, and sends a request.  If every offer comes from a replica that
// has drained too, and the group has no serving member, its build is done.  It releases the log, which makes later calls
// void, saves a snapshot at the release, and purges the log.  Any build can start from there, including release 0.10.
//
// Each replica notes that it has drained before it sends its request.  So when all stop together, at least the last one
// sees only such offers.

var errUnsavable = errors.New("the object's Snapshot has failed")

// retire implements engine.  It has a snapshot saved for the replica's successor, and tells the others
// that they need not wait for its votes.
func (m *member) retire(ctx context.Context, finish func()) error {
	m.phase.Store(uint32(phaseDraining))
	m.door.lock()
	finish()
	if m.joined.Load() == 0 {
		return nil
	}
	// The timeout makes the replica give up quickly if the nodes are unreachable.  Otherwise it takes
	// the object's lock to wait for a slow call, which Serve has to wait for anyway.
	asking, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if _, _, err := m.log.bounds(asking); err != nil {
		return err
	}
	if err := m.object.RLock(ctx); err != nil {
		return err
	}
	m.object.RUnlock()

	m.phase.Store(uint32(phaseDrained))
	// The engine ends if its state is of no use, as when another build has claimed the log.
	life := m.readIndexer.life
	released, err := m.finalSnapshot(life)
	if err != nil && life.Err() == nil {
		m.logger.Warn("no fresh snapshot for the next replica", slog.Any("error", err))
	}
	m.hasLeft.Store(true)
	ctx, cancel = context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if err := m.log.append(ctx, 0, appendMember(kindLeave, m.id)); err != nil || released == 0 {
		return err
	}
	// The purge comes last, and spares the event above.  A standby's read of an emptied log would wait for ever.
	return m.log.purge(ctx, released+1)
}

// finalSnapshot makes sure that a snapshot covers this replica's calls, since another build may not replay them.  If
// no other replica delivers, it saves its own state.  If the snapshot also covers a release, released is its number.
func (m *member) finalSnapshot(ctx context.Context) (released uint64, err error) {
	var isReleased bool
	err = m.whileSaving(ctx, func(ctx context.Context) (err error) {
		isReleased, err = m.releaseOrOrder(ctx)
		return err
	})
	if isReleased {
		released, err = m.saveReleased(ctx)
	}
	if err != nil && m.canDonate() {
		err = m.whileSaving(ctx, m.saveOwnState)
	}
	if err != nil {
		return 0, err
	}
	return released, nil
}

func (m *member) saveOwnState(ctx context.Context) error {
	_, last, err := m.log.bounds(ctx)
	if err != nil {
		return err
	}
	return m.orderSnapshot(ctx, m.id, last)
}

// releaseOrOrder releases the log if no other replica needs it, and otherwise orders a snapshot.
func (m *member) releaseOrOrder(ctx context.Context) (isReleased bool, err error) {
	for {
		if err := m.object.RLock(ctx); err != nil {
			return false, err
		}
		voters := slices.Collect(maps.Keys(m.state.votes.members))
		m.object.RUnlock()
		offers, last, err := m.requestOffers(ctx, voters)
		if err != nil {
			return false, err
		}
		takesCalls := func(o offer) bool { return o.phase != phaseDrained }
		if !slices.ContainsFunc(offers, takesCalls) && !m.group.read(ctx).othersServe() {
			err := m.release(ctx)
			return err == nil, err
		}
		if err := m.orderSnapshot(ctx, oldest(offers), last); err != errDonorLeft {
			return false, err
		}
	}
}

// release ends the claim of this build, unless another replica has done so.
func (m *member) release(ctx context.Context) error {
	for {
		_, last, err := m.log.bounds(ctx)
		if err == nil {
			err = m.waitApplied(ctx, last)
		}
		if err != nil || m.door.claim.Load() == nil {
			return err
		}
		if err := m.log.append(ctx, last+1, builds.ClaimRecord("")); err != errConflict {
			return err
		}
	}
}

// saveReleased saves the snapshot at the release, or waits for another replica to do so.  It returns the number of the
// release, even if the save has failed.
func (m *member) saveReleased(ctx context.Context) (released uint64, err error) {
	var s *snapshot
	select {
	case s = <-m.final:
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	if s == nil {
		return 0, errUnsavable
	}
	return s.mark, m.whileSaving(ctx, func(ctx context.Context) error {
		err := writeSnapshot(ctx, m.snapshots, s.mark, s.state)
		if err == errSuperseded {
			err = m.awaitSnapshot(ctx, 1, s.mark)
		}
		return err
	})
}

// whileSaving calls f with a context that ends once the snapshot topic has not grown for transferTimeout.  So a large
// snapshot gets all the time that it needs.
func (m *member) whileSaving(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		defer cancel(context.DeadlineExceeded)
		before, ok := m.countParts(ctx)
		for ok && deadline.Sleep(ctx, transferTimeout) {
			parts, isKnown := m.countParts(ctx)
			if !isKnown || parts == before {
				return
			}
			before = parts
		}
	})
	return f(ctx)
}

// countParts returns how many events the snapshot topic has ever had.  It reports false if no node answers in time.
func (m *member) countParts(ctx context.Context) (parts uint64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	_, parts, err := m.snapshots.bounds(ctx)
	return parts, err == nil
}
