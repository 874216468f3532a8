package broker

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// minRead is the least number of bytes that one read asks the log for.
const minRead = 4 << 10

// pendingSet tracks the events of a durable subscription that are in flight, so that only one
// subscriber holds each at a time. The latest view of the replicated state says which are
// acknowledged. The zero value is ready. It is not safe for concurrent use.
type pendingSet struct {
	revision    uint64 // revision of the latest view
	first, last uint64 // offsets that the topic retains
	average     uint64 // average size of an event in bytes
	cursor      fsm.Cursor
	deliveries  []pendingDelivery // sorted by offset
	lost        uint64            // events that the topic dropped before they were handled
	unreported  uint64            // part of lost that no delivery carries yet
	wakeups     uint64            // counts the changes that must wake waiting subscribers
	frontier    uint64            // all events before it are acknowledged, scheduled or in flight
	clock       clockReading      // converts the times in the cursor's schedule to local time
	ledSince    time.Time         // when this node became the leader
}

// pendingDelivery is an event that a subscriber holds, or that awaits redelivery. The subscriber
// may only have prefetched it: a delivery counts as an attempt once the program has received it.
type pendingDelivery struct {
	number   uint64
	since    time.Time // start of the latest delivery
	until    time.Time // when it becomes available to others
	holder   *member   // nil while it awaits redelivery
	attempts int       // deliveries that a program received
	saved    int       // attempts that the replicated state knows to have failed
	retried  int       // the latest attempt whose subscriber gave the event back
	received bool      // the latest delivery is already accounted for
	begun    time.Time // when the program received it, as far as this leader knows
	started  time.Time // when the program received it, or last extended it
	// orphaned says that a subscriber vanished without a receipt for the event. The event may have
	// crashed it, so later subscribers send the receipt before their program gets the event.
	orphaned bool
	lost     uint64 // events lost before this one; each delivery reports them
	cause    string // error of the latest failed call of a callback

	life      uint64 // [fsm.Scheduled.Life]
	scheduled int    // attempts in the schedule when it was last read

	notBegun time.Time   // the last time at which the program had certainly not begun the job
	mark     fsm.Failure // the committed mark of a long job, or zero
	reserved bool        // it is kept for the subscriber that got it from an earlier leader
}

// receive counts the latest delivery as an attempt, once.
func (x *pendingDelivery) receive() {
	if !x.received {
		x.received, x.started = true, time.Now()
		x.begun = x.started
		x.attempts++
	}
}

// free makes the event available to any subscriber at the given time.
func (x *pendingDelivery) free(at time.Time) { x.holder, x.until, x.reserved = nil, at, false }

// sync updates the set from a view, and ignores one that is older than the last. It returns false
// if the subscription was removed.
func (h *pendingSet) sync(v *fsm.View, topic, name string) bool {
	if v.Revision() > h.revision {
		t, _ := v.Topic(topic)
		x, _ := t.Cursor(name)
		h.update(&t, &x, time.Now())
		h.loadFailures(v, time.Now())
		h.revision = v.Revision()
	}
	h.settleDropped(time.Now())
	return h.cursor.Name != ""
}

func (h *pendingSet) update(t *fsm.Topic, x *fsm.Cursor, now time.Time) {
	if x.Created != h.cursor.Created { // the subscription was removed and created again
		*h = pendingSet{cursor: *x, ledSince: h.ledSince}
	}
	if x.Name == "" {
		return
	}
	// Count the losses before the cursor is replaced: an acknowledgement moves Next past all dropped
	// events, which would hide them.
	h.recordLoss(h.undelivered(h.next(), t.First) + h.droppedWhileWaiting(t.First))
	if x.Schedule != h.cursor.Schedule {
		h.wakeups++
	}
	h.first, h.last, h.cursor = t.First, t.Last, *x
	h.average = t.Bytes / max(t.Last+1-t.First, 1)
	remaining := h.deliveries[:0]
	for i := range h.deliveries {
		if o := &h.deliveries[i]; !h.isOver(o, now) {
			remaining = append(remaining, *o)
		}
	}
	clear(h.deliveries[len(remaining):])
	h.deliveries = remaining
}

// isOver reports whether the cursor has ended a delivery. Deliveries of dropped events are left to
// [pendingSet.settleDropped].
func (h *pendingSet) isOver(x *pendingDelivery, now time.Time) bool {
	if s, scheduled := h.cursor.Schedule.Get(x.number); scheduled {
		return h.followSchedule(x, s, now)
	}
	if x.life != 0 { // a requeued event leaves the schedule only by its acknowledgement
		return true
	}
	if x.number < h.cursor.Next {
		return x.number >= h.first
	}
	return h.cursor.HasPassed(x.number)
}

// undelivered counts the events in [from, to) that are neither acknowledged nor in flight.
func (h *pendingSet) undelivered(from, to uint64) uint64 {
	if from >= to {
		return 0
	}
	n := to - from
	for _, r := range h.cursor.Acked {
		if first, end := max(r.First, from), min(r.Last+1, to); first < end {
			n -= end - first
		}
	}
	i, _ := h.find(from)
	j, _ := h.find(to)
	for k := i; k < j; k++ {
		if !h.cursor.HasPassed(h.deliveries[k].number) { // otherwise the loop over Acked has subtracted it
			n--
		}
	}
	return n
}

// settleDropped forgets the deliveries whose events the topic has dropped. Such an event is not
// lost if a program is handling it, and stays undecided while a subscriber has it prefetched.
func (h *pendingSet) settleDropped(now time.Time) {
	end, _ := h.find(h.first)
	undecided := slices.DeleteFunc(h.deliveries[:end], func(o pendingDelivery) bool {
		if o.life != 0 { // it is read from its dead letter
			return false
		}
		if o.isHeld(now) {
			return o.received
		}
		h.recordLoss(1)
		if o.attempts == 0 {
			h.unreported += o.lost
		}
		return true
	})
	h.deliveries = slices.Delete(h.deliveries, len(undecided), end)
}

func (h *pendingSet) recordLoss(n uint64) {
	h.lost += n
	h.unreported += n
}

// next returns the lowest offset that may need delivery, apart from the scheduled events.
func (h *pendingSet) next() uint64 { return max(h.first, h.cursor.Next) }

func (h *pendingSet) find(number uint64) (place int, ok bool) {
	return slices.BinarySearchFunc(h.deliveries, number, func(x pendingDelivery, n uint64) int { return cmp.Compare(x.number, n) })
}

// available returns the offset to deliver next. If there is none, it returns when one will be available
// at the earliest, or the zero time.
func (h *pendingSet) available(now time.Time) (number uint64, later time.Time) {
	again, later := h.nextRedelivery(now)
	if h.isFull() {
		return again, later
	}
	fresh := h.nextFresh()
	if again != 0 && again < fresh {
		return again, time.Time{}
	}
	due, dueAt := h.nextDue(now)
	switch {
	case due != 0:
		return due, time.Time{}
	case fresh <= h.last && !h.isCrowded():
		return fresh, time.Time{}
	case again != 0:
		return again, time.Time{}
	}
	return 0, earlier(later, dueAt)
}

// nextRedelivery returns the lowest offset in flight whose deadline has passed. If there is none, it
// returns the earliest deadline, or the zero time.
func (h *pendingSet) nextRedelivery(now time.Time) (number uint64, later time.Time) {
	for i := range h.deliveries {
		x := &h.deliveries[i]
		if x.number < h.first && x.life == 0 { // the topic has dropped it
			continue
		}
		if !x.until.After(now) {
			return x.number, time.Time{}
		}
		later = earlier(later, x.until)
	}
	return 0, later
}

// earlier returns the earlier of two times, where the zero time means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// readSize estimates the bytes to read for a number of events.
func (h *pendingSet) readSize(events int) int {
	return int(min(max(h.average*uint64(events), minRead), protocol.MaxReplyBytes))
}

// isFull reports whether the in-flight limit is reached, so that only redeliveries are possible.
func (h *pendingSet) isFull() bool { return len(h.deliveries) >= protocol.MaxInFlight }

// claim assigns an event to a subscriber until a deadline. It returns nil if the event is held,
// acknowledged or not due, or the set is full. The pointer is valid until h changes.
func (h *pendingSet) claim(number uint64, to *member, now, until time.Time) *pendingDelivery {
	if !h.isPending(number) {
		return nil
	}
	place, ok := h.find(number)
	switch {
	case !ok && (h.isFull() || h.isWaiting(number, now)):
		return nil
	case !ok:
		h.insert(place, number)
	case h.deliveries[place].until.After(now):
		return nil
	}
	x := &h.deliveries[place]
	x.holder, x.since, x.until = to, now, until
	x.notBegun, x.reserved = now, false
	return x
}

// heldBy iterates over the events in ranges that a subscriber holds.
func (h *pendingSet) heldBy(m *member, ranges ...fsm.Range) iter.Seq[*pendingDelivery] {
	return func(yield func(*pendingDelivery) bool) {
		for _, r := range ranges {
			place, _ := h.find(r.First)
			for ; place < len(h.deliveries) && h.deliveries[place].number <= r.Last; place++ {
				if x := &h.deliveries[place]; x.holder == m && !yield(x) {
					return
				}
			}
		}
	}
}

var allEvents = fsm.Range{First: 1, Last: math.MaxUint64}

// extend moves the deadline of the events in ranges that a subscriber holds.
func (h *pendingSet) extend(ranges []fsm.Range, of *member, until time.Time) {
	for x := range h.heldBy(of, ranges...) {
		x.until = until
	}
}

// reconcile compares a subscriber's deliveries with the sorted ranges in its prefetch buffer. Call
// it after applying its receipts. The subscriber has released every event that is neither buffered
// nor received; the result says whether there were any.
func (h *pendingSet) reconcile(m *member, buffered []fsm.Range, now time.Time) (freed bool) {
	h.extend(buffered, m, now.Add(m.ackWait))
	for x := range h.heldBy(m, allEvents) {
		switch {
		case x.received:
		case protocol.InRanges(buffered, x.number):
			x.notBegun = now
		case m.receipts:
			x.free(now)
			freed = true
		case len(buffered) > 0 || now.Sub(x.since) < m.ackWait/2:
			x.receive() // without receipts, assume that an event which left the buffer reached the program
		default:
			x.begun = x.since
			// The client may have dropped its buffer because its program hung, so count no attempt.
			x.received = true
		}
	}
	return freed
}

// release makes the events of a departed subscriber available at the given time. A client without
// receipts cannot report that an event crashes it. Its first event therefore counts as an attempt,
// but only if a subscriber has vanished with that event before.
func (h *pendingSet) release(of *member, at time.Time) {
	first := true
	for x := range h.heldBy(of, allEvents) {
		if first && x.orphaned && !of.receipts {
			x.receive()
		}
		x.orphaned = x.orphaned || !x.received
		x.free(at)
		first = false
	}
}
