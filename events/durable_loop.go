package events

import (
	"context"
	"iter"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// maxBodyTime is how long the body of a loop keeps its event without calling Extend. The limit lets
// another subscriber take over from a body that hangs.
const maxBodyTime = time.Hour

// All yields the results of [DurableSubscription.Next] until ctx or the subscription ends. It yields
// nothing after ctx has ended: neither prefetched events, nor the error of ctx.
//
// Unless the options set AckWait, All holds each event while the body of the loop runs, for up to an
// hour since it began or last called [DurableSubscription.Extend]. If the body ends without having
// acknowledged the event, the program has another 30 s for that.
func (s *DurableSubscription) All(ctx context.Context) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		if s.holdsBodies {
			s.keeping.Do(func() { s.c.start(s.keepBodies) })
		}
		for {
			e, err := s.next(ctx, true)
			if err != nil {
				if ctx.Err() == nil {
					yield(e, err)
				}
				return
			}
			if !s.runBody(yield, e) {
				return
			}
		}
	}
}

// runBody passes an event to the body of a loop, and then completes a Close that was called meanwhile.
func (s *DurableSubscription) runBody(yield func(Event, error) bool, e Event) bool {
	defer func() {
		if s.leaveBody(&e) {
			s.shutDown()
		}
	}()
	return yield(e, nil)
}

// leaveBody stops extending an event. It reports whether this was the last loop body that a Close
// was waiting for.
func (s *DurableSubscription) leaveBody(e *Event) (last bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.held[e.Number]; h.inBody && h.attempt == e.Attempt && s.isCurrentLocked(e) {
		h.inBody = false
		h.until = time.Now().Add(s.opts.AckWait)
		s.held[e.Number] = h
	}
	s.bodies--
	return s.closing && s.bodies == 0
}

// keepBodies extends the events of running loop bodies, until the subscription ends. It ignores
// errors, because the poll loop reports permanent ones, and reclaims the events from a new leader.
func (s *DurableSubscription) keepBodies() {
	for deadline.Sleep(s.ctx, s.extendPeriod()) {
		conn, holds := s.holdsOfBodies()
		if len(holds) == 0 {
			continue
		}
		retained, answered, _ := conn.extend(s.ctx, holds...)
		for _, h := range holds {
			if answered && !protocol.InRanges(retained, h.Offset) {
				s.loseBody(h)
			}
		}
	}
}

func (s *DurableSubscription) holdsOfBodies() (conn *leaderConn, holds []protocol.Hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for n, h := range s.held {
		if h.inBody && now.Before(h.until) {
			holds = append(holds, h.describe(n, now))
		}
	}
	return s.conn, holds
}

// loseBody notes that the leader no longer keeps an event for this subscriber.
func (s *DurableSubscription) loseBody(lost protocol.Hold) {
	s.mu.Lock()
	h := s.held[lost.Offset]
	stillRuns := h.inBody && h.attempt == lost.Attempt
	if stillRuns {
		delete(s.held, lost.Offset)
	}
	s.mu.Unlock()
	if stillRuns {
		s.c.opts.Logger.Warn("events: a running job has gone to another attempt", "topic", s.topic, "subscription", s.name, "event", lost.Offset)
		s.signalProgress()
	}
}
