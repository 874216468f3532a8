package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
)

// errGap means that events were purged before the replica read them.
var errGap = errors.New("replica: purged events are not covered by a snapshot")

// errClaimEnded stops the replay after a release or a new claim.
var errClaimEnded = errors.New("replica: the claim has ended")

// follow waits until this build runs the log, and then applies it.  It starts from a fresh snapshot if another
// replica can save one.  It begins anew if the claim ends, or if the events that it needs were purged or call a
// method that it lacks.
func (m *member) follow(ctx context.Context) error {
	hasDonors, err := m.mayHaveDonors(ctx)
	if err != nil {
		return err
	}
	s := newStandby(m)
	if hasDonors {
		s.isAlone = m.freshSnapshot(ctx) == errNoOffer
	}
	for {
		if err := s.await(ctx); err != nil {
			return err
		}
		err := m.serveClaim(ctx, s)
		if missing, ok := errors.AsType[*missingMethodError](err); ok {
			err = m.awaitSnapshotPast(ctx, missing.method)
		}
		if err != nil && err != errGap && err != errClaimEnded {
			return err
		}
		s = newStandby(m)
	}
}

// serveClaim applies the log while a claim of this build lasts.  The replica serves from its own join on.
func (m *member) serveClaim(ctx context.Context, s *standby) error {
	m.ownClaim = s.Claim
	if m.door.currentClaim() != s.Claim {
		if err := m.log.append(ctx, 0, appendMember(kindJoin, m.id)); err != nil {
			return err
		}
	}
	// Another build may be waiting for a snapshot of the last calls.  And once values are dropped, a restart should not need
	// the operator's consent again.
	if (s.isAlone && s.Tail.Last > m.applied) || m.state.hasDropped {
		m.state.hasDropped = false
		m.queue.post(stepEvent(stepOrder, m.id))
	}
	return m.replay(ctx)
}

// These limit how far a replica reads ahead while it applies earlier events.
const readAheadBatches, readAheadBytes = 4096, 16 << 20

func weightOf(events []event) (bytes int64) {
	for _, e := range events {
		bytes += int64(len(e.data))
	}
	return min(bytes, readAheadBytes)
}

// replay applies the events after m.applied, and returns errGap if some are missing.
func (m *member) replay(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	arrived := make(chan []event, readAheadBatches)
	room := semaphore.NewWeighted(readAheadBytes)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel(nil)
	next := m.applied + 1
	// A read of an emptied log would wait for an event that no replica is left to write.  If bounds
	// fails, the read below reports the cause.
	if first, _, err := m.log.bounds(ctx); err == nil && first > next {
		return errGap
	}
	reading.Go(func() {
		for from := next; ; {
			events, err := m.log.read(ctx, from)
			if err != nil {
				cancel(err)
				return
			}
			from = events[len(events)-1].number + 1
			m.offer(events)
			if room.Acquire(ctx, weightOf(events)) != nil {
				return
			}
			select {
			case arrived <- events:
			case <-ctx.Done():
				return
			}
		}
	})
	for {
		select {
		case events := <-arrived:
			room.Release(weightOf(events))
			for _, e := range events {
				if e.number != next {
					return errGap
				}
				if _, count := m.claim.Calls(e.data); count && m.claim.Build != m.build {
					return errClaimEnded // A replica of 0.10 runs the log that this one has released.
				}
				if err := m.apply(e); err != nil {
					return fmt.Errorf("event %d: %w", e.number, err)
				}
				m.advance(e.number)
				if m.hasClaimEnded(e) {
					return errClaimEnded
				}
				next++
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// hasClaimEnded reports whether the replica must stop applying the log after e.  One that has drained goes on after a
// release, to save the last snapshot.
func (m *member) hasClaimEnded(e event) bool {
	isSaving := m.claim.Offset == 0 && m.joined.Load() != 0
	return e.number > m.ownClaim.Offset && m.claim != m.ownClaim && !isSaving
}

// apply applies one event.
func (m *member) apply(e event) error {
	r := newReader(e.data)
	kind := r.Take(1)
	if kind == nil {
		m.logger.Warn("ignoring an event that no replica wrote", slog.Uint64("event", e.number))
		return nil
	}
	m.object.Lock()
	defer m.object.Unlock()
	m.state.tick(e.time)
	m.state.votes.bytes += len(e.data)
	switch kind[0] {
	case kindCalls, builds.KindClaimedCalls:
		if body, count := m.claim.Calls(e.data); count {
			return m.runCalls(e.number, body)
		}
		return nil // The calls are void.  Their writer fails them when it sees the end of their claim.
	case builds.KindClaim:
		m.changeClaim(e)
		return nil
	case kindJoin:
		id := readMember(r)
		m.state.votes.members[id] = m.state.votes.mark
		m.quietSince = time.Now()
		if id == m.id && m.claim == m.ownClaim && m.door.claim.Load() == nil {
			m.beginServing(e.number)
		}
	case kindLeave:
		delete(m.state.votes.members, readMember(r))
	case kindMark:
		return m.takeSnapshot(e.number, r)
	case kindVote:
		return m.countVote(e.number, r)
	default:
		return modeError(kind[0], false)
	}
	return r.End()
}

// changeClaim applies a claim or a release.  The replicas of the next claim join anew, and vote among themselves.
func (m *member) changeClaim(e event) {
	m.claim = m.claim.After(e.number, e.data)
	m.state.votes.dismiss()
	m.snapshot = nil
	wasServing := m.door.claim.Load() != nil
	m.endServing(func(p *pending) { m.turnAway(p, errHandover) })
	if wasServing && m.claim.Offset == 0 && phase(m.phase.Load()) == phaseDrained {
		m.final <- m.unvotedSnapshot(e.number)
		return
	}
	m.joined.Store(0)
}

// beginServing lets callers in.  number is that of the replica's join.
func (m *member) beginServing(number uint64) {
	m.joined.Store(number)
	m.writing.Lock()
	defer m.writing.Unlock()
	if m.door.open(m.claim) {
		m.logger.Info("this build has taken over", slog.String("build", m.build))
	}
}

// endServing makes callers wait, and fails the calls that may be in the log.
func (m *member) endServing(fail func(*pending)) {
	m.writing.Lock()
	defer m.writing.Unlock()
	m.door.claim.Store(nil)
	for _, calls := range m.written {
		for _, p := range calls {
			fail(p)
		}
	}
	clear(m.written)
}

// runCalls runs the calls of an event, and wakes their callers if this replica wrote it.
func (m *member) runCalls(number uint64, body []byte) error {
	head, calls, err := readCalls(body)
	if err != nil {
		return err
	}
	if err := m.checkMethods(calls); err != nil {
		return err
	}
	var waiting []*pending
	if head.member == m.id {
		waiting = m.takeWritten(head.batch)
	}
	i := 0
	despiteGoexit(func() {
		for ; i < len(calls); i++ {
			c := &calls[i]
			o, took := m.state.run(c, seedOf(head.seed, i))
			m.worked += max(took, 0)
			if len(waiting) > 0 && waiting[0].key() == c.key() {
				if took != admission.NotRun {
					// The service time includes the calls that other replicas submitted in between,
					// because they use the same capacity.
					waiting[0].took, m.worked = min(m.worked, time.Since(waiting[0].admitted)), 0
				}
				waiting[0].finish(o, nil)
				waiting = waiting[1:]
			}
			m.state.votes.calls++
		}
	})
	if len(m.state.votes.members) > 1 {
		m.digests.record(number, m.state.sum, calls)
	}
	if head.member == m.id && m.isMarkDue() {
		m.requestMark()
	}
	return nil
}
