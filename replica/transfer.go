package replica

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// State transfer.  Another version of the program may not replay old calls as they ran.  So a
// replica has a snapshot saved when it starts and stops, and when the log has a method that it lacks.
//
// It appends a request, which all serving replicas answer with an offer.  It then orders the
// snapshot from the one that has served longest.  In a rolling upgrade this donor runs the old
// version, whose snapshots both versions can restore.  Nobody votes on such a snapshot, since the
// versions may encode equal states differently, and so it does not allow a purge of the log.
//
// When all replicas stop together, the donor may leave before it has saved.  The request is then
// repeated, and in the end the last replica answers its own.

const (
	firstOfferTimeout = 2 * time.Second
	moreOffersTimeout = 200 * time.Millisecond
	transferTimeout   = 10 * time.Second
)

var (
	errNoOffer   = errors.New("no replica offers a snapshot")
	errDonorLeft = errors.New("the replica that offered a snapshot has left")
)

// errLacksMethod is what callers get from a replica that waits for a snapshot.
var errLacksMethod = python.ConnectionClosedError.New("the replica lacks a method that the log has, and waits for a snapshot")

// missingMethodError stops the replay before an event that this version cannot apply.
type missingMethodError struct{ method string }

func (e *missingMethodError) Error() string { return "no replicated method " + e.method }

// checkMethods returns a missingMethodError unless the object can run all these calls.
func (m *member) checkMethods(calls []call) error {
	for i := range calls {
		if m.state.methods[calls[i].method] == nil {
			return &missingMethodError{calls[i].method}
		}
	}
	return nil
}

// freshSnapshot retries requestSnapshot with growing timeouts, since replicas may be busy or the
// nodes unreachable.
func (m *member) freshSnapshot(ctx context.Context) error {
	for timeout := transferTimeout; ; timeout = min(2*timeout, 5*time.Minute) {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		err := m.requestSnapshot(attempt)
		timedOut := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !timedOut {
			return err
		}
		m.logger.Warn("still waiting for a snapshot of another replica")
	}
}

// finalSnapshot requests a snapshot before this replica stops.  If no donor delivers, the replica
// saves its own state, since the next version would otherwise replay its calls.
func (m *member) finalSnapshot(ctx context.Context) error {
	attempt, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err := m.requestSnapshot(attempt)
	if err == nil || !m.canDonate() {
		return err
	}
	attempt, cancel = context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	_, last, err := m.log.bounds(attempt)
	if err != nil {
		return err
	}
	return m.orderSnapshot(attempt, m.id, last)
}

// requestSnapshot asks the replicas for a snapshot, and waits until one covers the current end of
// the log.
func (m *member) requestSnapshot(ctx context.Context) error {
	for {
		first, last, err := m.log.bounds(ctx)
		if err != nil || first > last {
			return err
		}
		if active, err := m.isActiveMode(ctx, first, last); !active {
			return err // a request would stop the replicas of primary mode
		}
		if err := m.log.append(ctx, 0, transferEvent(stepRequest, m.id, 0)); err != nil {
			return err
		}
		donor, ok := m.oldestOffer(ctx, last+1)
		if !ok {
			return errNoOffer
		}
		if err := m.orderSnapshot(ctx, donor, last); err != errDonorLeft {
			return err
		}
	}
}

// orderSnapshot has a donor save its state, and waits for a snapshot that has the events through last.
func (m *member) orderSnapshot(ctx context.Context, donor memberID, last uint64) error {
	_, saved, err := m.snapshots.bounds(ctx)
	if err != nil {
		return err
	}
	if err := m.log.append(ctx, 0, transferEvent(stepOrder, donor, 0)); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		leave := appendMember(kindLeave, donor)
		if scan(ctx, m.log, last+1, func(e event) bool { return !bytes.Equal(e.data, leave) }) == nil {
			cancel(errDonorLeft)
		}
	})
	err = scan(ctx, m.snapshots, saved+1, func(e event) bool {
		p, err := readPart(e)
		return err != nil || p.mark <= last || !p.isLast()
	})
	if err != nil && context.Cause(ctx) == errDonorLeft {
		return errDonorLeft
	}
	return err
}

// isActiveMode reports whether replicas in active mode have written the events from first to last.
func (m *member) isActiveMode(ctx context.Context, first, last uint64) (active bool, err error) {
	err = scan(ctx, m.log, first, func(e event) bool {
		if len(e.data) == 0 {
			return e.number < last
		}
		active = e.data[0] < kindClaim
		return false
	})
	return active, err
}

// oldestOffer collects offers until a timeout, and returns the offering replica that joined first.
func (m *member) oldestOffer(ctx context.Context, from uint64) (donor memberID, ok bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(firstOfferTimeout, cancel)
	defer timeout.Stop()
	var oldest uint64
	_ = scan(ctx, m.log, from, func(e event) bool { // ends with the timeout
		step := readStep(e)
		member, joined, isOffer := step.member, step.checksums.object, step.mark == stepOffer
		if isOffer && !ok {
			timeout.Reset(moreOffersTimeout)
		}
		if isOffer && (!ok || joined < oldest) {
			donor, oldest, ok = member, joined, true
		}
		return true
	})
	return donor, ok
}

// offer answers the requests among events.  It runs ahead of the calls, which may be slow.
func (m *member) offer(events []event) {
	for _, e := range events {
		if readStep(e).mark == stepRequest && m.canDonate() {
			m.queue.post(transferEvent(stepOffer, m.id, m.joined.Load()))
		}
	}
}

// canDonate reports whether the replica can be expected to save a snapshot on request.
func (m *member) canDonate() bool {
	select {
	case <-m.ended():
		return false
	default:
	}
	return m.joined.Load() != 0 && !m.hasLeft.Load() && time.Now().UnixNano() > m.noOffersUntil.Load()
}

// failedToSave stops the offers for a while, so that nobody keeps waiting for this replica.
func (m *member) failedToSave(err error) {
	m.logger.Error("snapshot not saved", slog.Any("error", err))
	m.noOffersUntil.Store(time.Now().Add(time.Minute).UnixNano())
}

// saveUnvoted saves the current state without a vote. number is the last event that it covers.
func (m *member) saveUnvoted(number uint64) {
	if _, all, err := m.state.snapshot(); err != nil {
		m.failedToSave(err)
	} else {
		m.save(snapshot{mark: number, state: all})
	}
}

// skipBySnapshot returns when a snapshot has taken the replica past the next event, which calls a
// method that it lacks.
func (m *member) skipBySnapshot(ctx context.Context, method string) error {
	m.lacksMethod.Store(true)
	defer m.lacksMethod.Store(false)
	m.logger.Error("the log has a call of a method that this version lacks or declares read-only: "+
		"the replica does not serve until one that has the method is running, and has saved a snapshot",
		slog.String("method", method), slog.Uint64("event", m.applied+1))
	for pause := time.Second; ; pause = min(2*pause, 30*time.Second) {
		if err := m.freshSnapshot(ctx); err == errNoOffer && m.joined.Load() != 0 {
			// The others may be stuck at an earlier call, which this replica has run.
			m.object.Lock()
			m.saveUnvoted(m.applied)
			m.object.Unlock()
		}
		if restored, err := m.restore(ctx); restored || err != nil {
			return err
		}
		if !deadline.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}
