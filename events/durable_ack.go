package events

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

const (
	ackTimeout = 30 * time.Second
	// settleGrace is how long a program that stops waits for the cluster to record the outcome of its
	// last events. It outlasts an election.
	settleGrace = 5 * time.Second
)

// ackBatch holds the offsets that are acknowledged together. Its maps are keyed by the token of the
// group that has delivered the events, and have a single key except after a restore.
type ackBatch struct {
	numbers map[string][]uint64
	done    chan struct{} // closed when errs is known
	errs    map[string]error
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
	s.active = time.Now()
	b := s.nextBatchLocked()
	for i := range events {
		e := &events[i]
		b.numbers[e.groupToken()] = append(b.numbers[e.groupToken()], e.Number)
		s.finishLocked(e)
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
		return b.outcome(events)
	default:
		return context.Cause(ctx)
	}
}

func (b *ackBatch) outcome(events []Event) error {
	for i := range events {
		if err := b.errs[events[i].groupToken()]; err != nil {
			return err
		}
	}
	return nil
}

// nextBatchLocked returns the batch that is sent next.
func (s *DurableSubscription) nextBatchLocked() *ackBatch {
	if s.acking == nil {
		s.acking = &ackBatch{numbers: map[string][]uint64{}, errs: map[string]error{}, done: make(chan struct{})}
		s.lastAck = s.acking
		select {
		case s.acks <- struct{}{}:
		default:
		}
	}
	return s.acking
}

// finishLocked notes that the program is done with an event.
func (s *DurableSubscription) finishLocked(e *Event) {
	h := s.held[e.Number]
	if !h.isRunning() || !s.isCurrentLocked(e) {
		return
	}
	if h.inBody {
		h = s.newHold(h.attempt, false, s.active)
	}
	h.finished = e.groupToken() != ""
	s.held[e.Number] = h
}

// acknowledge sends the batches that Ack collects, until the subscription ends.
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
		for group, numbers := range b.numbers {
			err := s.sendAcks(group, numbers)
			b.errs[group] = err
			switch {
			case err == nil:
				s.forget(numbers)
			case group == "":
				// Without a token, a later call could hit other events at these offsets of a restored cluster.
			case isFinal(err, true):
				s.abandon(group, numbers)
			default:
				s.postpone(group, numbers)
				postponed = true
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

func (s *DurableSubscription) sendAcks(group string, numbers []uint64) error {
	ctx, cancel := context.WithTimeout(s.ctx, ackTimeout)
	defer cancel()
	args := []any{s.name, protocol.AppendRanges(nil, protocol.RangesOf(numbers))}
	if group != "" {
		args = append(args, group)
	}
	return s.c.call(ctx, s.c.writers, s.topic, "ack_events", nil, args...)
}

// postpone adds acknowledgements that have found no leader to the next batch.
func (s *DurableSubscription) postpone(group string, numbers []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.nextBatchLocked()
	b.numbers[group] = append(b.numbers[group], numbers...)
}

// abandon stops holding events whose acknowledgement the cluster has refused.
func (s *DurableSubscription) abandon(group string, numbers []uint64) {
	defer s.signalProgress()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range numbers {
		if group == s.conn.group && s.held[n].finished {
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

// awaitAcks waits until the acknowledgements so far are answered, or settleGrace has passed.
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

// settlingContext returns the context for a call about an event that the program has. A program
// that stops cancels ctx while its last job runs, and that job must not run again. So the call goes
// on for settleGrace after that. Only a deadline that passes during the call ends it at once.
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
