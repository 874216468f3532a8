package broker

import (
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// An event that waits for its time or for a retry is in the [fsm.Schedule] of its subscription, and
// takes no room in the [pendingSet].  It enters the pendingSet only when it is due and a subscriber
// gets it.

// clusterClock is what a [Cluster] offers if its time may differ from this node's wall clock.
type clusterClock interface {
	TimeOf(v *fsm.View) int64
}

// timeOf returns the present time, to be compared with those in a view.
func (h *host) timeOf(v *fsm.View) int64 {
	if clock, ok := h.cluster.(clusterClock); ok {
		return clock.TimeOf(v)
	}
	return max(time.Now().UnixNano(), v.Time())
}

// clockReading relates the cluster's time to this node's monotonic clock.
type clockReading struct {
	cluster int64
	local   time.Time
}

// localTime converts a cluster time to this node's clock.
func (r clockReading) localTime(cluster int64) time.Time {
	return r.local.Add(time.Duration(cluster - r.cluster))
}

// isPending reports whether an event is unacknowledged, and can still be delivered.
func (h *pendingSet) isPending(number uint64) bool {
	topic := fsm.Topic{First: h.first, Last: h.last}
	return topic.IsPending(&h.cursor, number)
}

// isWaiting reports whether an event is scheduled for later.
func (h *pendingSet) isWaiting(number uint64, now time.Time) bool {
	s, scheduled := h.cursor.Schedule.Get(number)
	return scheduled && h.clock.localTime(s.Due).After(now)
}

// isCrowded reports whether so many events are scheduled that no further one may be delivered for the
// first time.  It might be retried too, and the memory of the nodes would have no bound.
func (h *pendingSet) isCrowded() bool { return h.cursor.Schedule.Len() >= fsm.MaxScheduled }

// insert adds a delivery at its place, with the attempts that the schedule knows of.
func (h *pendingSet) insert(place int, number uint64) {
	s, _ := h.cursor.Schedule.Get(number)
	x := pendingDelivery{number: number, life: s.Life()}
	x.attempts, x.saved, x.retried, x.scheduled = s.Attempts, s.Attempts, s.Attempts, s.Attempts
	h.deliveries = slices.Insert(h.deliveries, place, x)
}

// nextFresh returns the lowest offset that is neither acknowledged, scheduled nor in flight.  It is after
// the last event if there is none.
func (h *pendingSet) nextFresh() uint64 {
	h.frontier = max(h.frontier, h.first)
	for {
		h.frontier = h.cursor.NextUnscheduled(h.frontier)
		if _, inFlight := h.find(h.frontier); !inFlight {
			return h.frontier
		}
		h.frontier++
	}
}

// hasTurn reports whether the delivery order allows an event to be delivered now.  A scheduled event
// does not overtake events that were never delivered, since each such event would leave a gap in the
// acknowledged ranges.
func (h *pendingSet) hasTurn(number uint64) bool {
	if _, inFlight := h.find(number); inFlight {
		return true
	}
	if h.isCrowded() {
		_, scheduled := h.cursor.Schedule.Get(number)
		return scheduled
	}
	return number <= h.nextFresh()
}

// maxPassedOver bounds the work of one delivery: nextDue skips at most this many due events that
// wait behind a backlog.  If there are more, events that became due later have to wait too.
const maxPassedOver = 10_000

// nextDue returns the scheduled event that has been due for the longest time, among those that
// [pendingSet.hasTurn] allows.  If there is none, it returns when the next will be due, or the zero
// time.
func (h *pendingSet) nextDue(now time.Time) (number uint64, later time.Time) {
	backlog, passedOver := h.nextFresh(), 0
	for number, due := range h.cursor.Schedule.ByDue() {
		if at := h.clock.localTime(due); at.After(now) {
			return 0, at
		}
		if isBehindBacklog := number > backlog && !h.isCrowded(); isBehindBacklog {
			passedOver++
			if passedOver == maxPassedOver {
				break
			}
			continue
		}
		if _, inFlight := h.find(number); !inFlight {
			return number, time.Time{}
		}
	}
	return 0, time.Time{}
}

// followSchedule updates the delivery of a scheduled event.  It reports whether the delivery is over,
// because the event waits for a retry, or has died and was requeued.
func (h *pendingSet) followSchedule(x *pendingDelivery, s fsm.Scheduled, now time.Time) (isOver bool) {
	if s.Life() != x.life {
		return true
	}
	if s.Attempts == x.scheduled {
		return false
	}
	x.scheduled, x.saved = s.Attempts, max(x.saved, s.Attempts)
	if s.Attempts < x.attempt() { // a later attempt has begun
		return false
	}
	h.applyFailure(x, fsm.Failure{Number: x.number, Attempts: s.Attempts, Retry: true}, now)
	// An exhausted delivery stays, because its dead letter needs the details that only the leader
	// has.
	return !h.isExhausted(x)
}

// droppedWhileWaiting counts the scheduled events before an offset that [pendingSet.undelivered] misses,
// because the cursor has passed over them.
func (h *pendingSet) droppedWhileWaiting(before uint64) (n uint64) {
	for number, s := range h.cursor.Schedule.From(h.first) {
		if number >= before {
			break
		}
		_, inFlight := h.find(number)
		if !inFlight && s.Letter == nil && h.cursor.HasPassed(number) {
			n++
		}
	}
	return n
}
