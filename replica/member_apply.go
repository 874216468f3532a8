package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
)

// errGap means that events were purged before the replica read them.
var errGap = errors.New("replica: purged events are not covered by a snapshot")

// follow applies the log, starting from a fresh snapshot if another replica can save one.  It
// restores a snapshot again if the events that it needs were purged, or call a method that it lacks.
func (m *member) follow(ctx context.Context) error {
	if err := m.freshSnapshot(ctx); err != nil {
		m.logger.Info("replaying the calls since the last snapshot", slog.Any("reason", err))
	}
	_, err := m.restore(ctx)
	for err == nil {
		err = m.replay(ctx)
		if missing, ok := errors.AsType[*missingMethodError](err); ok {
			err = m.skipBySnapshot(ctx, missing.method)
		} else if err == errGap {
			var restored bool
			if restored, err = m.restore(ctx); err == nil && !restored {
				return errGap
			}
		}
	}
	return err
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
				if err := m.apply(e); err != nil {
					return fmt.Errorf("event %d: %w", e.number, err)
				}
				m.advance(e.number)
				next++
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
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
	case kindCalls:
		return m.runCalls(r)
	case kindJoin:
		id := readMember(r)
		m.state.votes.members[id] = m.state.votes.mark
		m.quietSince = time.Now()
		if id == m.id {
			m.joined.Store(e.number)
		}
	case kindLeave:
		delete(m.state.votes.members, readMember(r))
	case kindMark:
		return m.takeSnapshot(e.number, r)
	case kindVote:
		return m.countVote(e.number, r)
	case kindClaim, kindState:
		return errors.New("replica: other replicas set Options.Primary, and this one does not")
	default:
		return fmt.Errorf("replica: a record of kind %d was %w", kind[0], versions.ErrNewer)
	}
	return r.End()
}

// runCalls runs the calls of an event, and wakes their callers if this replica wrote it.
func (m *member) runCalls(r *varint.Reader) error {
	head, calls, err := readCalls(r)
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
	v := &m.state.votes
	if head.member == m.id && m.isMarkDue() && m.asked.Load() <= v.mark {
		m.asked.Store(v.mark + 1)
		m.queue.post(appendMark(v.mark))
	}
	return nil
}
