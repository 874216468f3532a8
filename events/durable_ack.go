package events

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	ackTimeout = 30 * time.Second
	// settleGrace is how long a program that stops waits for the cluster to record the outcome of its
	// last events. It outlasts an election.
	settleGrace = 5 * time.Second
)

// outcome is the result of handling events: an acknowledgement or a failure.
type outcome struct {
	group   string   // token of the consumer group that delivered the events
	failure *failure // nil for an acknowledgement
}

// ackBatch holds the outcomes that are sent together: new acknowledgements, and earlier outcomes
// that reached no leader. Its maps usually have a single key.
type ackBatch struct {
	numbers map[outcome][]uint64
	done    chan struct{} // closed when errs is known
	errs    map[outcome]error
}

// Ack acknowledges events. Once it has returned nil, no subscriber gets them again. Concurrent calls
// are batched.
//
// If no leader answers within 30 s, Ack returns an error, and the subscriber acknowledges the events
// when a leader is back. They are redelivered only if it is closed before that. The error wraps
// [ErrNotHeld] if the cluster was restored, or the group created anew, since it delivered them.
//
// Ack also works if ctx has ended or is canceled, and then waits up to 5 s more. So a worker can
// pass the context that stops it. A deadline that passes during the call ends the wait at once.
func (s *DurableSubscription) Ack(ctx context.Context, events ...Event) error {
	if len(events) == 0 {
		return nil
	}
	s.mu.Lock()
	now := time.Now()
	b := s.nextBatchLocked()
	for i := range events {
		e := &events[i]
		o := outcome{group: e.groupToken()}
		b.numbers[o] = append(b.numbers[o], e.Number)
		s.finishLocked(e, now)
	}
	s.mu.Unlock()
	ctx, cancel := s.settlingContext(ctx)
	defer cancel()
	select {
	case <-b.done:
	case <-ctx.Done():
	}
	select {
	case <-b.done: // Close ends ctx right after the reply
		return b.errorOf(events)
	default:
		return context.Cause(ctx)
	}
}

func (b *ackBatch) errorOf(events []Event) error {
	for i := range events {
		if err := b.errs[outcome{group: events[i].groupToken()}]; err != nil {
			return err
		}
	}
	return nil
}

// nextBatchLocked returns the batch that is sent next.
func (s *DurableSubscription) nextBatchLocked() *ackBatch {
	if s.acking == nil {
		s.acking = &ackBatch{numbers: map[outcome][]uint64{}, errs: map[outcome]error{}, done: make(chan struct{})}
		s.lastAck = s.acking
		select {
		case s.acks <- struct{}{}:
		default:
		}
	}
	return s.acking
}

// finishLocked notes that the program is done with an event.
func (s *DurableSubscription) finishLocked(e *Event, now time.Time) {
	h := s.held[e.Number]
	if !h.isRunning() || !s.isCurrentLocked(e) {
		return
	}
	if h.inBody {
		h = s.newHold(h.attempt, false, now)
	}
	h.finished, h.failure = e.groupToken() != "", nil
	s.held[e.Number] = h
}

// acknowledge sends the batches of outcomes, until the subscription ends.
func (s *DurableSubscription) acknowledge() {
	for wait := newBackoff(); ; {
		select {
		case <-s.acks:
		case <-s.ctx.Done():
			return
		}
		s.mu.Lock()
		b := s.acking
		s.acking = nil
		s.mu.Unlock()
		postponed := false
		for o, numbers := range b.numbers {
			err := s.send(s.ctx, o, numbers)
			b.errs[o] = err
			switch {
			case o.isOwedAfter(err):
				s.postpone(o, numbers)
				postponed = true
			case err == nil && o.failure == nil:
				s.forget(numbers)
			default:
				s.letGo(o, numbers)
			}
		}
		close(b.done)
		if postponed {
			pause(s.ctx, &wait)
		} else {
			wait.Reset()
		}
	}
}

// send reports the outcome of events to the cluster.
func (s *DurableSubscription) send(ctx context.Context, o outcome, numbers []uint64) error {
	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()
	method, args := "ack_events", []any{s.name}
	if o.failure == nil {
		args = append(args, protocol.AppendRanges(nil, protocol.RangesOf(numbers)))
	} else {
		method = o.failure.method
		args = append(args, protocol.AppendHolds(nil, []protocol.Hold{{Offset: numbers[0], Attempt: o.failure.attempt}}))
		args = append(args, o.failure.args...)
	}
	args = append(args, o.group)
	if o.failure != nil && o.failure.class != "" {
		args = append(args, o.failure.class)
	}
	return s.c.call(ctx, s.c.writers, s.topic, method, nil, args...)
}

// isOwedAfter reports whether the outcome must be resent after err. An outcome without a group token
// is never resent, because a restored cluster could have other events at the same offsets.
func (o outcome) isOwedAfter(err error) bool {
	return err != nil && o.group != "" && !isFinal(err, true)
}

// postpone adds an outcome that has found no leader to the next batch.
func (s *DurableSubscription) postpone(o outcome, numbers []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.nextBatchLocked()
	b.numbers[o] = append(b.numbers[o], numbers...)
}

// letGo forgets the events that were held only while this outcome awaited the cluster's reply.
func (s *DurableSubscription) letGo(o outcome, numbers []uint64) {
	defer s.signalProgress()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range numbers {
		if h := s.held[n]; o.group == s.conn.group && h.finished && h.failure == o.failure {
			delete(s.held, n)
		}
	}
}

// forget drops acknowledged events from the subscriber's state.
func (s *DurableSubscription) forget(numbers []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.acked == nil {
		s.acked = map[uint64]bool{}
	}
	for _, n := range numbers {
		s.acked[n] = true
		delete(s.held, n)
	}
	s.buffer = slices.DeleteFunc(s.buffer, func(e Event) bool { return s.acked[e.Number] })
	s.signalProgress()
}

// awaitAcks waits until the outcomes so far are answered, or settleGrace has passed.
func (s *DurableSubscription) awaitAcks() {
	s.mu.Lock()
	last := s.lastAck
	s.mu.Unlock()
	if last == nil {
		return
	}
	select {
	case <-last.done: // batches are sent in order
	case <-s.ctx.Done():
	case <-time.After(settleGrace):
	}
}

// settlingContext returns the context for acknowledging, failing or extending an event. It outlives
// ctx by settleGrace: a program that shuts down cancels ctx while its last job runs, and that job
// would run again if its outcome were lost. Only a deadline that passes during the call ends it at
// once.
func (s *DurableSubscription) settlingContext(ctx context.Context) (context.Context, context.CancelFunc) {
	settling, end := context.WithCancelCause(context.WithoutCancel(ctx))
	settling, cancel := context.WithTimeout(settling, ackTimeout)
	wasAlive := ctx.Err() == nil
	stopWatching := context.AfterFunc(ctx, func() {
		timedOut := wasAlive && errors.Is(ctx.Err(), context.DeadlineExceeded)
		if !timedOut {
			deadline.Sleep(settling, settleGrace)
		}
		end(context.Cause(ctx))
	})
	stopClosing := context.AfterFunc(s.ctx, func() { end(core.ErrClosed) })
	return settling, func() {
		stopWatching()
		stopClosing()
		cancel()
		end(nil)
	}
}
