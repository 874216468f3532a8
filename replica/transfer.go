package replica

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// State transfer.  A replica has a snapshot saved when it starts and stops, so that few calls have to be replayed, and
// when the log has a method that it lacks.
//
// It appends a request, which all serving replicas answer with an offer.  It then orders the
// snapshot from the one that has served longest.  Nobody votes on such a snapshot, and so it does not
// allow a purge of the log.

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
		timedOut := deadline.HasEnded(attempt) && ctx.Err() == nil
		cancel()
		if err == nil || !timedOut {
			return err
		}
		m.logger.Warn("still waiting for a snapshot of another replica")
	}
}

// requestSnapshot asks the replicas for a snapshot, and waits until one covers the current end of
// the log.
func (m *member) requestSnapshot(ctx context.Context) error {
	for {
		offers, last, err := m.requestOffers(ctx, nil)
		if err == nil {
			err = m.orderSnapshot(ctx, oldest(offers), last)
		}
		if err != errDonorLeft {
			return err
		}
	}
}

// requestOffers returns the offers of the serving replicas, of which there is at least one, and the end of the log
// before the request.  Once the expected replicas have all drained, it waits for no others.
func (m *member) requestOffers(ctx context.Context, expected []memberID) (offers []offer, last uint64, err error) {
	if _, last, err = m.log.bounds(ctx); err != nil {
		return nil, 0, err
	}
	if err := m.log.append(ctx, 0, stepEvent(stepRequest, m.id)); err != nil {
		return nil, 0, err
	}
	if offers = m.collectOffers(ctx, last+1, expected); len(offers) == 0 {
		return nil, 0, cmp.Or(context.Cause(ctx), errNoOffer)
	}
	return offers, last, nil
}

// oldest returns the offering replica that joined first.
func oldest(offers []offer) memberID {
	return slices.MinFunc(offers, func(a, b offer) int { return cmp.Compare(a.joined, b.joined) }).member
}

// orderSnapshot has a donor save its state, and waits for a snapshot that has the events through last.
func (m *member) orderSnapshot(ctx context.Context, donor memberID, last uint64) error {
	_, saved, err := m.snapshots.bounds(ctx)
	if err != nil {
		return err
	}
	if err := m.log.append(ctx, 0, stepEvent(stepOrder, donor)); err != nil {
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
	err = m.awaitSnapshot(ctx, saved+1, last+1)
	if err != nil && context.Cause(ctx) == errDonorLeft {
		return errDonorLeft
	}
	return err
}

// awaitSnapshot reads the snapshot topic, starting at from, until a snapshot covers an event of the log.
func (m *member) awaitSnapshot(ctx context.Context, from, covered uint64) error {
	return scan(ctx, m.snapshots, from, func(e event) bool {
		p, err := readPart(e)
		return err != nil || p.mark < covered || !p.isLast()
	})
}

// mayHaveDonors reports whether replicas have served since the log was last purged.  It fails in primary mode, whose
// replicas a request would stop.
func (m *member) mayHaveDonors(ctx context.Context) (found bool, err error) {
	first, last, err := m.log.bounds(ctx)
	if err != nil || first > last {
		return false, m.causeOf(ctx, err)
	}
	var foreign error
	err = scan(ctx, m.log, first, func(e event) bool {
		if len(e.data) > 0 {
			foreign = modeError(e.data[0], false)
			found = e.data[0] != kindVote && e.data[0] != kindLeave
		}
		return !found && e.number < last
	})
	return found, cmp.Or(err, foreign)
}

// causeOf replaces the error that bounds has for callers by its cause, which a read reports.
func (m *member) causeOf(ctx context.Context, err error) error {
	if err == errStopping {
		if _, cause := m.log.read(ctx, 1); cause != nil {
			return cause
		}
	}
	return err
}

// collectOffers returns the last offer of each replica that answers in time.
func (m *member) collectOffers(ctx context.Context, from uint64, expected []memberID) []offer {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(firstOfferTimeout, cancel)
	defer timeout.Stop()
	offers := make(map[memberID]offer)
	_ = scan(ctx, m.log, from, func(e event) bool { // ends with the timeout
		o, isOffer := readOffer(e)
		if !isOffer {
			return true
		}
		if len(offers) == 0 {
			timeout.Reset(moreOffersTimeout)
		}
		o.phase = max(o.phase, offers[o.member].phase) // The answer to an earlier request may come late.
		offers[o.member] = o
		mayTakeCalls := func(id memberID) bool { return offers[id].phase != phaseDrained }
		return expected == nil || slices.ContainsFunc(expected, mayTakeCalls)
	})
	return slices.Collect(maps.Values(offers))
}

// offer answers the requests among events.  It runs ahead of the calls, which may be slow.
func (m *member) offer(events []event) {
	for _, e := range events {
		if readStep(e).mark != stepRequest {
			continue
		}
		if m.canDonate() {
			m.queue.post(offer{m.id, m.joined.Load(), phase(m.phase.Load())}.event())
		}
		signal(m.requested)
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

// unvotedSnapshot returns the current state, or nil if Snapshot fails.  number is the last event that it covers.
func (m *member) unvotedSnapshot(number uint64) *snapshot {
	_, all, err := m.state.snapshot()
	if err != nil {
		m.failedToSave(err)
		return nil
	}
	return &snapshot{mark: number, state: m.claim.Wrap(all)}
}

// saveUnvoted saves the current state without a vote.
func (m *member) saveUnvoted(number uint64) {
	if s := m.unvotedSnapshot(number); s != nil {
		m.save(*s)
	}
}

// awaitSnapshotPast returns when a snapshot covers the next event, which calls a method that the replica lacks.  That
// happens only if replicas of one build have different methods, as with a constant [Options].Version.
func (m *member) awaitSnapshotPast(ctx context.Context, method string) error {
	m.lacksMethod.Store(true)
	defer m.lacksMethod.Store(false)
	m.logger.Error("the log has a call of a method that this version lacks or declares read-only: "+
		"the replica does not serve until one that has the method is running, and has saved a snapshot",
		slog.String("method", method), slog.Uint64("event", m.applied+1))
	var saved snapshotReader
	for pause := time.Second; ; pause = min(2*pause, 30*time.Second) {
		if err := m.freshSnapshot(ctx); err == errNoOffer && m.joined.Load() != 0 {
			// The others may be stuck at an earlier call, which this replica has run.
			m.object.Lock()
			m.saveUnvoted(m.applied)
			m.object.Unlock()
		}
		if err := saved.update(ctx, m.snapshots); err != nil || saved.newest.mark > m.applied {
			return err
		}
		if !deadline.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
}
