package events

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// ErrNotHeld means that a subscriber no longer has an event: its AckWait has passed and it went to
// another delivery attempt, it was acknowledged, retried or rejected, or it is from before a restore
// of the cluster.
var ErrNotHeld = errors.New("events: the subscriber no longer holds the event")

// hold is the state of an unacknowledged event. It is zero while the event is in the buffer.
type hold struct {
	since   time.Time // when the program received the event, or last extended it
	until   time.Time // when other subscribers may have it
	attempt int       // [Event].Attempt
	inBody  bool      // the body of a loop over All is handling the event, so keepBodies extends it
	// finished means that the event's outcome is being sent. The event stays held however long that
	// takes.
	finished bool
	failure  *failure // the outcome that is being sent; nil for an acknowledgement
}

// newHold returns the state of an event that the program has just received or extended.
func (s *DurableSubscription) newHold(attempt int, inBody bool, now time.Time) hold {
	limit := s.opts.AckWait
	if inBody {
		limit = maxBodyTime
	}
	return hold{since: now, until: now.Add(limit), attempt: attempt, inBody: inBody}
}

// isRunning reports whether the program has received the event.
func (h hold) isRunning() bool { return !h.until.IsZero() }

// isOver reports whether the program has had the event for too long to reclaim it.
func (h hold) isOver(now time.Time) bool { return h.isRunning() && !h.finished && now.After(h.until) }

// settles reports whether a delivery with this attempt number can be dropped, because its outcome is
// already being sent. An acknowledgement covers all attempts, but a failure does not cover later
// ones.
func (h hold) settles(attempt int) bool {
	return h.finished && (h.failure == nil || attempt <= h.attempt)
}

func (h hold) describe(offset uint64, now time.Time) protocol.Hold {
	return protocol.Hold{Offset: offset, Attempt: h.attempt, Age: now.Sub(h.since), Left: h.until.Sub(now)}
}

// Extend restarts the AckWait of an event that Next has returned. A program that works for longer
// than AckWait calls it periodically, so that no other subscriber gets the event. Like
// [DurableSubscription.Ack], it works after ctx has ended, and waits for a new leader.
//
// An outage is no error for an event that [DurableSubscription.All] holds. Extend then waits up to 30 s
// once, and returns nil. The next leader learns of the progress.
//
// The error wraps [ErrNotHeld] if it is too late, and the program should then give up the work.
func (s *DurableSubscription) Extend(ctx context.Context, event Event) error {
	if err := s.checkAttempt(&event); err != nil {
		return err
	}
	ctx, cancel := s.settlingContext(ctx)
	defer cancel()
	for wait := newBackoff(); ; {
		conn, h, ok := s.renew(&event)
		if !ok {
			return s.notHeld(&event)
		}
		if s.outlastsOutage(&event) {
			return nil
		}
		retained, answered, err := conn.extend(ctx, h)
		err = clientError(s.topic, err)
		switch {
		case len(retained) > 0:
			return nil
		case answered:
			s.drop(&event)
			return s.notHeld(&event)
		case isFinal(err, true):
			return err
		}
		if err := s.endedBy(); err != nil {
			return err
		}
		// The poll finds the new leader meanwhile, and reclaims the event there.
		if pause(ctx, &wait) {
			continue
		}
		s.noteOutage()
		if s.outlastsOutage(&event) {
			return nil
		}
		return errors.Join(context.Cause(ctx), err)
	}
}

// noteOutage records that an extension has found no leader. The next reply to a poll ends the outage.
func (s *DurableSubscription) noteOutage() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inOutage = true
}

// outlastsOutage reports whether the cluster is in an outage, and the subscriber holds the event
// automatically for the body of a loop.
func (s *DurableSubscription) outlastsOutage(e *Event) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.held[e.Number]
	isAlive := s.terminal == nil && s.ctx.Err() == nil
	return s.inOutage && isAlive && h.inBody && h.attempt == e.Attempt
}

// endedBy returns why the subscription has ended, or nil.
func (s *DurableSubscription) endedBy() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.terminal
}

// renew restarts the subscriber's own timeout of an event, by which it reclaims the event from a new
// leader. It reports false if the subscriber has since finished the event, or got it again.
func (s *DurableSubscription) renew(e *Event) (*leaderConn, protocol.Hold, bool) {
	defer s.signalProgress()
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	h, known := s.held[e.Number]
	if h.finished || !s.isCurrentLocked(e) || (known && h.attempt != e.Attempt) {
		return nil, protocol.Hold{}, false
	}
	// An unknown event has timed out here, but the leader may not have redelivered it yet. An
	// extension shows that the program makes progress, so it also resets the age by which the status
	// detects a hung job.
	h = s.newHold(e.Attempt, h.inBody, now)
	s.held[e.Number] = h
	return s.conn, h.describe(e.Number, now), true
}

// extend asks the leader for more time, and returns the events that were extended. The result
// answered is false if the call fails, or the leader no longer knows the subscriber.
func (c *leaderConn) extend(ctx context.Context, holds ...protocol.Hold) (retained []fsm.Range, answered bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	var reply any
	err = c.proxy.Call(ctx, "extend_events", &reply, c.key, protocol.AppendHolds(nil, holds))
	encoded, answered := reply.([]byte)
	if !answered {
		return nil, false, err
	}
	retained, err = protocol.ParseRanges(encoded)
	return retained, err == nil, err
}

// isCurrentLocked reports whether an event is from the cluster and group that the subscriber is in now.
// A restored cluster, and a group that was created anew, may have another job at its offset.
func (s *DurableSubscription) isCurrentLocked(e *Event) bool {
	token := e.groupToken()
	return token == "" || token == s.conn.group
}

// checkAttempt refuses an event that can be neither extended nor retried.
func (s *DurableSubscription) checkAttempt(e *Event) error {
	switch {
	case s.ctx.Err() != nil:
		return core.ErrClosed
	case e.Number == 0 || e.Topic != s.topic || e.Attempt <= 0:
		return &core.LocalError{Err: fmt.Errorf("events: the event is not from a durable subscription to %s", quoted(s.topic))}
	}
	return nil
}

// drop forgets an attempt, but not a later one of the same event.
func (s *DurableSubscription) drop(e *Event) {
	defer s.signalProgress()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isCurrentLocked(e) && s.held[e.Number].attempt == e.Attempt {
		delete(s.held, e.Number)
	}
}

func (s *DurableSubscription) notHeld(e *Event) error {
	return fmt.Errorf("%w: attempt %d of event %d of topic %s", ErrNotHeld, e.Attempt, e.Number, quoted(s.topic))
}
