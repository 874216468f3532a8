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

// ackBatch holds the offsets that one call acknowledges.
type ackBatch struct {
	numbers []uint64
	done    chan struct{} // closed when err is known
	err     error
}

// Ack acknowledges events. Once it has returned nil, no subscriber gets them again. After an error
// they may or may not be redelivered. Concurrent calls are batched.
//
// Ack also works if ctx has ended or is canceled, and then waits up to 5 s more. So a worker can
// pass the context that stops it. A deadline that passes during the call ends the wait at once.
func (s *DurableSubscription) Ack(ctx context.Context, events ...Event) error {
	if len(events) == 0 {
		return nil
	}
	s.mu.Lock()
	s.active = time.Now()
	b := s.acking
	if b == nil {
		b = &ackBatch{done: make(chan struct{})}
		s.acking, s.lastAck = b, b
	}
	for _, e := range events {
		b.numbers = append(b.numbers, e.Number)
	}
	s.mu.Unlock()
	select {
	case s.acks <- struct{}{}:
	default:
	}
	ctx, cancel := s.settlingContext(ctx)
	defer cancel()
	select {
	case <-b.done:
	case <-ctx.Done():
	}
	select {
	case <-b.done: // Close ends ctx right after the reply
		return b.err
	default:
		return context.Cause(ctx)
	}
}

// acknowledge sends the batches that Ack collects, until the subscription ends.
func (s *DurableSubscription) acknowledge() {
	for {
		select {
		case <-s.acks:
		case <-s.ctx.Done():
			return
		}
		s.mu.Lock()
		b := s.acking
		s.acking = nil
		s.mu.Unlock()
		if b == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(s.ctx, ackTimeout)
		b.err = s.c.call(ctx, s.c.writers, s.topic, "ack_events", nil, s.name, protocol.AppendRanges(nil, protocol.RangesOf(b.numbers)))
		cancel()
		if b.err == nil {
			s.forget(b.numbers)
		}
		close(b.done)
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
