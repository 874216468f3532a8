package broker

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// The leader counts delivery attempts in memory, and commits a count only when an attempt has
// failed: when a subscriber asks for a retry, before the event is delivered again, and otherwise within
// leadershipPoll. The next leader starts from those counts, and learns of the attempts that
// still run from the subscribers that reclaim them. A retry is committed to the schedule of the
// subscription instead.

// attempt returns the number of the latest delivery.
func (x *pendingDelivery) attempt() int {
	if x.holder != nil && !x.received {
		return x.attempts + 1
	}
	return x.attempts
}

// isHeld reports whether a subscriber holds the event, and its acknowledgement timeout has not
// expired.
func (x *pendingDelivery) isHeld(now time.Time) bool { return x.holder != nil && x.until.After(now) }

// loadFailures applies the failures that were committed since the last view.
func (h *pendingSet) loadFailures(v *fsm.View, now time.Time) {
	inherited := h.revision == 0
	for f, stored := range v.Failures(&h.cursor, h.revision) {
		if !h.isPending(f.Number) {
			continue
		}
		place, known := h.find(f.Number)
		if !known {
			h.insert(place, f.Number)
			// Unless it was given back, the event may crash its subscribers before they can send a receipt.
			h.deliveries[place].orphaned = !f.Retry && !f.Running
		}
		x := &h.deliveries[place]
		if f.Running {
			h.loadMark(x, f, !known)
			continue
		}
		if inherited {
			// This is the only place where a delay depends on the wall clock. A wrong clock can shorten
			// the delay, but never prolong it.
			elapsed := max(now.UnixNano(), v.Time(), stored) - stored
			f.Delay -= time.Duration(elapsed)
		}
		x.saved = max(x.saved, f.Attempts)
		h.applyFailure(x, f, now)
	}
}

// applyFailure counts a failed attempt. Only a retry takes the event from its subscriber. After a
// timeout the subscriber may still extend the event, until another subscriber gets it.
func (h *pendingSet) applyFailure(x *pendingDelivery, f fsm.Failure, now time.Time) {
	if f.Attempts < x.attempt() { // a later attempt has begun
		return
	}
	if x.holder != nil {
		x.receive()
	}
	x.attempts = f.Attempts
	if !f.Retry || x.retried == f.Attempts {
		return
	}
	if h.isExhausted(x) {
		f.Delay = 0 // it goes to the dead-letter topic
	}
	x.retried = f.Attempts
	x.free(now.Add(f.Delay))
	h.wakeups++
}

// isExhausted reports whether an event has used up its delivery attempts.
func (h *pendingSet) isExhausted(x *pendingDelivery) bool {
	return h.cursor.Tries > 0 && x.attempts >= h.cursor.Tries
}

// unsavedFailures returns the attempts that have ended without an acknowledgement, and that the next
// leader would not know of.
func (h *pendingSet) unsavedFailures(now time.Time) (failures []fsm.Failure) {
	for i := range h.deliveries {
		x := &h.deliveries[i]
		if x.attempts <= x.saved || x.isHeld(now) {
			continue
		}
		f := fsm.Failure{Number: x.number, Attempts: x.attempts}
		if x.retried == x.attempts {
			f.Retry, f.Delay = true, max(x.until.Sub(now), 0)
		}
		failures = append(failures, f)
	}
	return failures
}

// retain gives a subscriber more time for an event that its program works on, even after a timeout
// or a reconnect. It reports false if the event has gone to another attempt, or was acknowledged or
// given back.
func (h *pendingSet) retain(m *member, hold protocol.Hold, now time.Time) bool {
	if !h.isPending(hold.Offset) {
		return hold.Offset < h.first // retention has dropped the event, so nobody else can get it
	}
	place, known := h.find(hold.Offset)
	if !known {
		s, _ := h.cursor.Schedule.Get(hold.Offset)
		if h.isFull() || s.Attempts >= hold.Attempt {
			return false
		}
		h.insert(place, hold.Offset)
		h.deliveries[place].notBegun = now.Add(-hold.Age)
	}
	x := &h.deliveries[place]
	superseded := x.attempt() > hold.Attempt || x.retried >= hold.Attempt
	keptForAnother := x.reserved && x.mark.Attempts > hold.Attempt
	// A disconnected holder of the same attempt is this same program, in an earlier session whose key
	// never reached it. So it does not count as another subscriber.
	withAnother := x.holder != m && x.isHeld(now) && !x.holder.awaited
	leavesForDeadLetter := x.holder == nil && x.until.After(now) && !x.reserved && h.isExhausted(x)
	if superseded || keptForAnother || withAnother || leavesForDeadLetter {
		return false
	}
	isSameAttempt := x.received && x.attempts == hold.Attempt
	x.holder, x.attempts, x.received, x.reserved = m, hold.Attempt, true, false
	x.started = now.Add(-hold.Age)
	if !isSameAttempt {
		x.begun = x.started
	}
	// The margin lets an acknowledgement arrive that an election has delayed.
	x.until = now.Add(min(hold.Left+protocol.MinAckWait, m.ackWait))
	return true
}

// extend calls [pendingSet.retain] after confirming that this node is the leader. It returns the
// events that the subscriber still holds.
func (m *member) extend(ctx context.Context, holds []protocol.Hold) ([]fsm.Range, error) {
	view, err := m.cluster.LeaseView(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	if m.gone || m.awaited || !m.cluster.IsLeader() {
		return nil, errNotLeader
	}
	if !m.syncLocked(view) {
		return nil, protocol.Refusal(m.id.topic, fsm.Result{Code: fsm.UnknownCursor})
	}
	if m.needsTokenLocked() {
		return nil, errNotLeader
	}
	return protocol.RangesOf(m.retainLocked(holds, time.Now())), nil
}

func (m *member) retainLocked(holds []protocol.Hold, now time.Time) (retained []uint64) {
	for _, hold := range holds {
		if m.pending.retain(m, hold, now) {
			retained = append(retained, hold.Offset)
		}
	}
	return retained
}

// withdraw frees events that the subscriber's program has not begun, and takes back the attempts
// that their receipts have counted. An attempt that is already committed as a failure still counts.
func (m *member) withdraw(ranges []fsm.Range) {
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	for x := range m.pending.heldBy(m, ranges...) {
		if x.received && x.attempts > x.saved {
			x.received = false
			x.attempts--
		}
		x.free(time.Now())
		m.freed.Wake()
	}
}

// commitFailures stores failed attempts. Any node can call it. The argument created is
// [fsm.Cursor].Created, or 0 to match any cursor.
func (cs *cursors) commitFailures(ctx context.Context, id cursorID, created uint64, failures []fsm.Failure) error {
	if len(failures) == 0 {
		return nil
	}
	command := fsm.Command{Kind: fsm.KindFailJobs, Name: id.topic, Cursor: &fsm.Cursor{Name: id.name, Created: created}, Failures: failures}
	r, err := cs.change(ctx, id, command)
	cs.countVanished(id, failures, r.Count)
	return err
}

// unsavedLocked returns the failures, and the marks of long jobs, that the next leader would not know of.
func (c *cursor) unsavedLocked() []fsm.Failure {
	now := time.Now()
	return append(c.pending.unsavedFailures(now), c.pending.unsavedMarks(now)...)
}

// saveFailures commits the unsaved failures and marks. After an error they stay unsaved, and
// startSaving tries again.
func (c *cursor) saveFailures() {
	c.mu.Lock()
	c.syncLocked(c.cluster.LocalView()) // an event that was acknowledged at another node must cost no write
	unsaved, created := c.unsavedLocked(), c.pending.cursor.Created
	c.mu.Unlock()
	_ = c.commitFailures(c.ctx, c.id, created, unsaved)
}

// startSaving runs saveFailures in the background, unless that is under way or has nothing to do.
func (c *cursor) startSaving() {
	c.mu.Lock()
	due := len(c.unsavedLocked()) > 0
	c.mu.Unlock()
	if !due || !c.saving.CompareAndSwap(false, true) {
		return
	}
	c.wg.Go(func() {
		defer c.saving.Store(false)
		c.saveFailures()
	})
}

// retry counts a failed call of a callback. The event becomes available to any subscriber after an
// exponential backoff.
func (m *member) retry(number uint64, cause error) {
	defer m.saveFailures()
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	for x := range m.pending.heldBy(m, fsm.Range{First: number, Last: number}) {
		x.receive()
		m.countFailed(m.id, string(python.ExceptionOf(cause).Class), protocol.Hold{Offset: number, Attempt: x.attempts})
		x.cause = protocol.ShortenError(cause.Error())
		delay := min(firstRedeliveryDelay<<min(x.attempts-1, 20), maxRedeliveryDelay)
		m.pending.applyFailure(x, fsm.Failure{Number: number, Attempts: x.attempts, Retry: true, Delay: delay}, time.Now())
	}
	m.freed.Wake()
}
