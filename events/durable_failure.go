package events

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

const (
	defaultJobBackoff = time.Second
	maxJobBackoff     = 5 * time.Minute // the Python client and callbacks have the same limit
	returnTimeout     = 2 * time.Second // long enough for an election
)

// failure is the call that ends one attempt at one event without an acknowledgement.
type failure struct {
	method  string
	attempt int
	args    []any  // the method's arguments between the event and the group token
	class   string // exception class, shown in the cluster's status; empty if there is no error
}

// Fail ends an attempt that has failed. It is [DurableSubscription.Retry] with a delay that begins at
// [DurableOptions].Backoff and doubles with each attempt. After the last attempt, the dead letter has
// the text of cause as its error.
func (s *DurableSubscription) Fail(ctx context.Context, event Event, cause error) error {
	return s.retry(ctx, &event, jobBackoff(s.opts.Backoff, event.Attempt), cause)
}

// jobBackoff returns the delay after an attempt.
func jobBackoff(first time.Duration, attempt int) time.Duration {
	delay := cmp.Or(first, defaultJobBackoff)
	for ; attempt > 1 && delay < maxJobBackoff; attempt-- {
		delay = min(2*delay, maxJobBackoff)
	}
	return delay
}

// Retry gives an event back, to be delivered to any subscriber after a delay of at most 24 hours.
// After its last attempt it moves to the dead-letter topic instead. Once Retry has returned nil,
// the attempt and the delay survive a change of leader. Like [DurableSubscription.Ack], it works
// after ctx has ended.
//
// It changes nothing if the event was acknowledged, or has gone to a later attempt. If no leader
// answers in time, Retry returns an error, and the subscriber gives the event back when a leader is
// back.
func (s *DurableSubscription) Retry(ctx context.Context, event Event, delay time.Duration) error {
	if err := checkRetryDelay("the delay", delay); err != nil {
		return err
	}
	return s.retry(ctx, &event, delay, nil)
}

func checkRetryDelay(what string, delay time.Duration) error {
	if delay < 0 || delay > protocol.MaxRetryDelay {
		return &core.LocalError{Err: fmt.Errorf("events: %s is %v: want 0 to %v", what, delay, protocol.MaxRetryDelay)}
	}
	return nil
}

func (s *DurableSubscription) retry(ctx context.Context, e *Event, delay time.Duration, cause error) error {
	if err := s.checkAttempt(e); err != nil {
		return err
	}
	return s.giveBack(ctx, "retry_events", e, cause, delay.Seconds(), errorText(cause))
}

// Reject makes an event a dead letter at once, because no further attempt can succeed. The letter has
// the text of cause as its error. Like [DurableSubscription.Ack], it works after ctx has ended.
//
// It changes nothing if the event was acknowledged, or is dead already. If no leader answers in time,
// Reject returns an error, and the subscriber rejects the event when a leader is back. After any other
// error the event may come again.
func (s *DurableSubscription) Reject(ctx context.Context, event Event, cause error) error {
	if err := s.checkAttempt(&event); err != nil {
		return err
	}
	return s.giveBack(ctx, "reject_events", &event, cause, errorText(cause))
}

// giveBack calls a method that ends the attempt at an event.
func (s *DurableSubscription) giveBack(ctx context.Context, method string, e *Event, cause error, args ...any) error {
	ctx, cancel := s.settlingContext(ctx)
	defer cancel()
	// Forget this attempt before sending, because the next attempt may arrive before the reply.
	s.drop(e)
	o := outcome{group: e.groupToken(), failure: &failure{method: method, attempt: e.Attempt, args: args}}
	if cause != nil {
		o.failure.class = string(python.ExceptionOf(cause).Class)
	}
	numbers := []uint64{e.Number}
	err := s.send(ctx, o, numbers)
	if o.isOwedAfter(err) {
		s.holdFailed(e, o.failure)
		s.postpone(o, numbers)
	}
	return err
}

// holdFailed holds an event again, so that a new leader does not redeliver it before it has learned
// of the failure.
func (s *DurableSubscription) holdFailed(e *Event, f *failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, hasComeAgain := s.held[e.Number]; hasComeAgain || !s.isCurrentLocked(e) {
		return
	}
	h := s.newHold(e.Attempt, false, time.Now())
	h.finished, h.failure = true, f
	s.held[e.Number] = h
}

// returnUnfinished gives back the events that the program still had at Close. A new leader, which
// has not seen the subscriber leave, would otherwise withhold them for their AckWait. That delay is
// also the only cost if this call fails.
func (s *DurableSubscription) returnUnfinished() {
	s.mu.Lock()
	var holds []protocol.Hold
	for n, h := range s.held {
		if h.attempt > 0 && !h.finished {
			holds = append(holds, protocol.Hold{Offset: n, Attempt: h.attempt})
		}
	}
	clear(s.held)
	group := s.conn.group
	s.mu.Unlock()
	if len(holds) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), returnTimeout)
	defer cancel()
	const cause = "its worker has closed the subscription"
	_ = s.c.call(ctx, s.c.writers, s.topic, "retry_events", nil, s.name, protocol.AppendHolds(nil, holds), 0.0, cause, group)
}

// errorText returns the text of an error as a dead letter can store it.
func errorText(cause error) string {
	if cause == nil {
		return ""
	}
	return protocol.ShortenError(cause.Error())
}
