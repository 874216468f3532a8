package events

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

const (
	prefetchTime   = 500 * time.Millisecond // the amount of work that a subscriber fetches at once
	prefetchGrowth = 4                      // the largest factor from one batch to the next
	// prefetchAge is the time in the buffer after which events go back to the node, if another
	// subscriber waits for some.
	prefetchAge = time.Second
	// reportPeriod is the longest time between two polls of a subscriber that holds events.
	reportPeriod = 500 * time.Millisecond
)

// prefetch sizes a subscriber's batches by the speed of its program. A fast program saves round
// trips, and a slow one leaves the backlog to other subscribers.
type prefetch struct {
	wanted    bool // Next has found the buffer empty
	window    int  // size of the next batch
	batch     int  // size of the last batch; zero once it is used up
	contended bool // another subscriber waited for events at the last poll
}

// want records that the buffer has run empty, and sizes the next batch. The argument is the time
// since the last batch arrived.
func (p *prefetch) want(elapsed time.Duration) {
	p.wanted = true
	if p.batch > 0 {
		p.window = min(prefetchGrowth*p.batch, int(time.Duration(p.batch)*prefetchTime/max(elapsed, time.Millisecond)))
		p.batch = 0
	}
}

// pollRequest is a subscriber's request for events. One goroutine polls, and it requests events
// only when the buffer is empty, so no later event overtakes those that the subscriber releases.
type pollRequest struct {
	sent     time.Time
	most     int
	buffered []fsm.Range
	received []uint64
}

// pollReply is the reply to a pollRequest.
type pollReply struct {
	events    []Event
	notes     map[uint64]protocol.Note
	contended bool
}

// follow polls a node until it fails or loses the leadership, and then returns nil. An error ends
// the subscription.
func (s *DurableSubscription) follow(conn *leaderConn, wait *backoff.Backoff) error {
	for {
		p := s.nextPoll()
		if s.ctx.Err() != nil {
			return core.ErrClosed
		}
		answer, err := s.poll(conn, p)
		if isFinal(err, true) {
			return err
		}
		if _, refused := errors.AsType[*python.Exception](err); refused {
			pause(s.ctx, wait) // the node may keep failing, as when it cannot read an event
		}
		if err != nil || answer == nil {
			return nil
		}
		wait.Reset()
		s.rescueLate(conn, &p, answer)
		s.add(p, answer)
	}
}

// rescueLate asks the leader for the first event of a reply that has expired on its way. Otherwise an
// event that needs longer than AckWait on a slow link would be dropped and fetched for ever.
func (s *DurableSubscription) rescueLate(conn *leaderConn, p *pollRequest, answer *pollReply) {
	now := time.Now()
	if len(answer.events) == 0 || !s.hasExpired(p.sent, now) {
		return
	}
	first := &answer.events[0]
	wanted := protocol.Hold{Offset: first.Number, Attempt: first.Attempt, Left: s.opts.AckWait + s.extendPeriod()}
	retained, _, _ := conn.extend(s.ctx, wanted) // after a failure the events are dropped as expired
	if len(retained) > 0 {
		p.sent, answer.events = now, answer.events[:1]
	}
}

// hasExpired reports whether the leader may have given away the events that it renewed at that time.
func (s *DurableSubscription) hasExpired(renewed, now time.Time) bool {
	return now.Sub(renewed) >= s.opts.AckWait+s.extendPeriod()
}

// nextPoll waits until the program wants events, or a report on the held events is due.
func (s *DurableSubscription) nextPoll() pollRequest {
	var report <-chan time.Time
	for due := false; ; {
		s.mu.Lock()
		now := time.Now()
		maps.DeleteFunc(s.held, func(_ uint64, h hold) bool { return h.isOver(now) })
		s.dropExpiredLocked(now)
		unwanted := s.closing || s.isTooSlowLocked(now)
		if unwanted && len(s.buffer) > 0 {
			s.dropBufferLocked()
			due = true
		}
		p := pollRequest{sent: now}
		if s.prefetch.wanted && len(s.buffer) == 0 && !s.closing {
			p.most = min(max(s.prefetch.window, s.waiting, 1), s.opts.Pending-len(s.held))
		}
		if due || p.most > 0 {
			numbers := make([]uint64, len(s.buffer))
			for i := range s.buffer {
				numbers[i] = s.buffer[i].Number
			}
			p.buffered = protocol.RangesOf(numbers)
			p.received = slices.Clone(s.received)
			s.acked = nil
			s.mu.Unlock()
			return p
		}
		if report == nil && len(s.held)+len(s.received) > 0 {
			report = time.After(min(reportPeriod, s.extendPeriod()))
		}
		s.mu.Unlock()
		select {
		case <-s.progress:
		case <-report:
			due = true
		case <-s.ctx.Done():
			return pollRequest{}
		}
	}
}

// isTooSlowLocked reports whether the prefetched events should go to other subscribers.
func (s *DurableSubscription) isTooSlowLocked(now time.Time) bool {
	return s.prefetch.contended && now.Sub(s.arrived) >= prefetchAge
}

// dropExpiredLocked gives up the prefetched events if the leader may have given them to another
// subscriber, as when this process was frozen or cut off.
func (s *DurableSubscription) dropExpiredLocked(now time.Time) {
	if len(s.buffer) > 0 && s.hasExpired(s.renewed, now) {
		s.dropBufferLocked()
	}
}

// dropBufferLocked gives up the prefetched events. The next poll releases them.
func (s *DurableSubscription) dropBufferLocked() {
	for i := range s.buffer {
		delete(s.held, s.buffer[i].Number)
	}
	clear(s.confirm)
	s.buffer, s.prefetch = nil, prefetch{wanted: s.waiting > 0}
}

// pollWait returns how long the node may hold the next poll.
func (s *DurableSubscription) pollWait() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(max(time.Since(s.arrived), minPollWait), s.extendPeriod())
}

// poll sends a request. The reply is nil if the node is not the leader.
func (s *DurableSubscription) poll(conn *leaderConn, p pollRequest) (*pollReply, error) {
	wait := s.pollWait()
	ctx, cancel := callmeta.WithSilenceLimit(s.ctx, wait+readTimeout)
	defer cancel()
	call := core.NewInvocation("next_events")
	defer call.Free()
	call.Args.String(conn.key)
	call.Args.Int(p.most)
	call.Args.Bytes(protocol.AppendRanges(nil, p.buffered))
	call.Args.Float64(wait.Seconds())
	call.Args.Bytes(protocol.AppendRanges(nil, protocol.RangesOf(p.received)))
	if err := conn.proxy.Invoke(ctx, call); err != nil {
		return nil, clientError(s.topic, err)
	}
	r := varint.NewReader(call.Result.Bytes(), protocol.ErrMalformed)
	if err := call.Result.Err(); err != nil || !r.More() || protocol.NextStatus(r.Byte()) != protocol.NextOpen {
		return nil, err
	}
	var answer pollReply
	answer.contended, answer.notes = protocol.ParseNotes(r)
	attempts := protocol.ParseAttempts(r)
	if err := r.Err(); err != nil {
		return nil, err
	}
	var err error
	answer.events, err = parseEvents(s.topic, r.Rest())
	for i := range answer.events {
		answer.events[i].group = &conn.group
	}
	for i := range min(len(attempts), len(answer.events)) {
		answer.events[i].Attempt = attempts[i]
	}
	return &answer, err
}

// add buffers the events of a reply, except those that were acknowledged while it was in flight, or
// are about to be.
func (s *DurableSubscription) add(p pollRequest, answer *pollReply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inOutage = false
	s.renewed = p.sent
	s.received = s.received[len(p.received):]
	s.prefetch.contended = answer.contended
	events := slices.DeleteFunc(answer.events, func(e Event) bool { return s.acked[e.Number] || s.held[e.Number].settles(e.Attempt) })
	if len(events) == 0 {
		return
	}
	for i := range events {
		e := &events[i]
		n := answer.notes[e.Number]
		e.Lost = n.Lost
		s.held[e.Number] = hold{}
		if n.Confirm {
			s.confirm[e.Number] = true
		}
	}
	s.buffer, s.arrived = append(s.buffer, events...), time.Now()
	s.prefetch.wanted, s.prefetch.batch = false, len(events)
	s.more.Wake()
}

// sendReceipts reports events that the program has received, between two polls. A failure costs
// the events one more attempt at most.
func (c *leaderConn) sendReceipts(ctx context.Context, received []fsm.Range) {
	if len(received) > 0 {
		_ = c.proxy.Call(ctx, "confirm_receipt", nil, c.key, protocol.AppendRanges(nil, received))
	}
}
