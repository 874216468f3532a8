package broker

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A new leader keeps unacknowledged events for reclaimGrace, which is too short for a worker that
// sends no requests during a job.  So the leader commits a mark for each job that runs for long, and
// its successors keep that job until they have led for the whole ackWait of its worker.

// longJob is the time after which a job is marked.  With leadershipPoll and a commit, it is about a second.
const longJob = 800 * time.Millisecond

// unsavedMarks returns the marks that differ from those in the replicated state.
func (h *pendingSet) unsavedMarks(now time.Time) (marks []fsm.Failure) {
	for i := range h.deliveries {
		x := &h.deliveries[i]
		if mark := x.wantedMark(now); mark != x.mark && h.isPending(x.number) {
			marks = append(marks, mark)
		}
	}
	return marks
}

// wantedMark returns the mark that a delivery should have.
func (x *pendingDelivery) wantedMark(now time.Time) fsm.Failure {
	mark := x.mark
	if x.isLongJob(now) {
		return fsm.Failure{Number: x.number, Attempts: x.attempt(), Running: true, Delay: x.holder.ackWait}
	}
	// There is no mark, or its attempt is already counted, and a committed failure will replace the
	// mark.
	if mark.Attempts <= x.attempts {
		return mark
	}
	left := x.until.Sub(now)
	isReleased := left <= 0
	isOnlyPrefetched := x.isHeld(now) && now.Sub(x.notBegun) < longJob
	// Commit the remaining time of a reservation.  Otherwise each new leader would restart it, and
	// frequent elections would reserve the job forever.
	isPartlyUsedUp := x.reserved && mark.Delay-left >= max(reclaimGrace, mark.Delay/32)
	switch {
	case isReleased, isOnlyPrefetched:
		mark.Delay = 0
	case isPartlyUsedUp:
		mark.Delay = left
	}
	return mark
}

// isLongJob reports whether a worker may have been running the job for longJob.  It does not require
// a receipt, which a blocked worker never sends.
func (x *pendingDelivery) isLongJob(now time.Time) bool {
	if !x.isHeld(now) || x.holder.awaited || x.holder.isCallback() {
		return false
	}
	hasFailed := x.saved >= x.attempt() // it has timed out before its worker extended it
	return !hasFailed && now.Sub(x.notBegun) >= longJob
}

// loadMark applies a committed mark.  A mark from an earlier leader also reserves the event.
func (h *pendingSet) loadMark(x *pendingDelivery, mark fsm.Failure, isInherited bool) {
	x.mark = mark
	x.saved = max(x.saved, mark.Attempts-1)
	if isInherited {
		x.attempts = x.saved
		x.until, x.reserved = h.ledSince.Add(mark.Delay), true
	}
}

// reclaim is like [pendingSet.claim], for a subscriber that held the event before.  It may also take
// a reserved event.
func (h *pendingSet) reclaim(number uint64, to *member, now time.Time) bool {
	if place, ok := h.find(number); ok && h.deliveries[place].reserved {
		h.deliveries[place].free(now)
	}
	return h.claim(number, to, now, now.Add(to.ackWait)) != nil
}

// callbackReservation is how long the next leader keeps the event of a call that a former one still
// waits for.  A node that stops waits as long.
const callbackReservation = 20 * time.Second

// reserveRunning marks the events of the running calls, after this node has ceased to lead.  The next
// leader loads the marks during its reclaimGrace.  Callbacks get no marks before, since nobody would
// acknowledge their events after a crash.
func (c *pushConsumer) reserveRunning(ctx context.Context) {
	c.stateMu.Lock()
	offsets := slices.Collect(maps.Keys(c.running))
	c.stateMu.Unlock()

	var marks []fsm.Failure
	c.cursor.mu.Lock()
	for x := range c.pending.heldBy(c.member, protocol.RangesOf(offsets)...) {
		marks = append(marks, fsm.Failure{Number: x.number, Attempts: x.attempt(), Running: true, Delay: callbackReservation})
	}
	c.cursor.mu.Unlock()
	// If this fails, the events are redelivered as after a crash.
	_ = c.commitFailures(ctx, c.id, c.ahead.subscription, marks)
}
