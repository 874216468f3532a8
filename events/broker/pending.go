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

// pendingSet says which events of a durable subscription somebody has, so that no other subscriber
// gets them meanwhile. The replicated state says which are acknowledged, and the latest view
// counts. The zero value is ready. It is not safe for concurrent use.
type pendingSet struct {
	revision    uint64 // of the view
	first, last uint64 // events of the topic
	average     uint64 // bytes of one of them
	cursor      fsm.Cursor
	deliveries  []pendingDelivery // in the order of their numbers
	lost        uint64            // events that the topic dropped before they were handled
	unreported  uint64            // part of lost that no pendingDelivery carries yet
}

// pendingDelivery is an event that a subscriber has, or that waits for another attempt. A subscriber may
// only have prefetched it: a delivery counts as an attempt when the program has received it.
type pendingDelivery struct {
	number   uint64
	since    time.Time // start of the latest delivery
	until    time.Time // when others may have it
	holder   *member   // nil while it waits
	attempts int       // deliveries that a program received
	received bool      // the latest delivery needs no counting any more
	// orphaned says that a subscriber vanished without a receipt for the event. The event may have
	// crashed it, so later subscribers send the receipt before their program gets the event.
	orphaned bool
	lost     uint64 // events lost before this one; each delivery reports them
}

// receive counts the latest delivery as an attempt, once.
func (x *pendingDelivery) receive() {
	if !x.received {
		x.received = true
		x.attempts++
	}
}

// free lets any subscriber have the event from a time on.
func (x *pendingDelivery) free(at time.Time) { x.holder, x.until = nil, at }

// sync takes over a view of the state; false if the subscription is gone. An older view than
// before changes nothing.
func (h *pendingSet) sync(v *fsm.View, topic, name string) bool {
	if v.Revision() > h.revision {
		t, _ := v.Topic(topic)
		x, _ := t.Cursor(name)
		h.update(&t, &x)
		h.revision = v.Revision()
	}
	h.settleDropped(time.Now())
	return h.cursor.Name != ""
}

func (h *pendingSet) update(t *fsm.Topic, x *fsm.Cursor) {
	if x.Created != h.cursor.Created { // it is another one of that name
		*h = pendingSet{cursor: *x}
	}
	if x.Name == "" {
		return
	}
	// The previous cursor counts here: an acknowledgement moves Next past all that is gone.
	h.recordLoss(h.undelivered(h.next(), t.First))
	h.first, h.last, h.cursor = t.First, t.Last, *x
	h.average = t.Bytes / max(t.Last+1-t.First, 1)
	acked := x.Acked
	h.deliveries = slices.DeleteFunc(h.deliveries, func(o pendingDelivery) bool {
		for len(acked) > 0 && acked[0].Last < o.number {
			acked = acked[1:]
		}
		return o.number >= h.first && o.number < x.Next || len(acked) > 0 && acked[0].First <= o.number
	})
}

// undelivered counts the events in [from, to) that are neither acknowledged nor handed out.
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
	return n - uint64(j-i)
}

// settleDropped forgets pendingSet whose events the topic has dropped. One is not lost if a program
// works on it, and stays undecided while a subscriber has it prefetched.
func (h *pendingSet) settleDropped(now time.Time) {
	end, _ := h.find(h.first)
	undecided := slices.DeleteFunc(h.deliveries[:end], func(o pendingDelivery) bool {
		if o.holder != nil && o.until.After(now) {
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

// next is the oldest event that may need a subscriber.
func (h *pendingSet) next() uint64 { return max(h.first, h.cursor.Next) }

func (h *pendingSet) find(number uint64) (place int, ok bool) {
	return slices.BinarySearchFunc(h.deliveries, number, func(x pendingDelivery, n uint64) int { return cmp.Compare(x.number, n) })
}

// available returns the oldest event that can be handed out. If there is none it returns when one
// of those that others have can be, or the zero time.
func (h *pendingSet) available(now time.Time) (number uint64, later time.Time) {
	acked, place := h.cursor.Acked, 0
	for n := h.next(); n <= h.last; n++ {
		if len(acked) > 0 && acked[0].First <= n {
			n = max(n, acked[0].Last+1) - 1
			acked = acked[1:]
			continue
		}
		for place < len(h.deliveries) && h.deliveries[place].number < n {
			place++
		}
		if place == len(h.deliveries) || h.deliveries[place].number > n {
			if h.isFull() {
				break
			}
			return n, time.Time{}
		}
		if until := h.deliveries[place].until; !until.After(now) {
			return n, time.Time{}
		} else if later.IsZero() || until.Before(later) {
			later = until
		}
	}
	return 0, later
}

// readSize is about how much has to be read for some events.
func (h *pendingSet) readSize(events int) int {
	return int(min(max(h.average*uint64(events), minRead), protocol.MaxReplyBytes))
}

// isFull reports whether nobody gets an event that was not handed out before.
func (h *pendingSet) isFull() bool { return len(h.deliveries) >= protocol.MaxInFlight }

// claim gives an event to a subscriber until a time. It returns nil if somebody else has the event,
// or it is acknowledged. The pointer is valid until h changes.
func (h *pendingSet) claim(number uint64, to *member, now, until time.Time) *pendingDelivery {
	if number < h.first || number > h.last || h.cursor.IsAcked(number) {
		return nil
	}
	place, ok := h.find(number)
	switch {
	case !ok && h.isFull():
		return nil
	case !ok:
		h.deliveries = slices.Insert(h.deliveries, place, pendingDelivery{number: number})
	case h.deliveries[place].until.After(now):
		return nil
	}
	x := &h.deliveries[place]
	x.holder, x.since, x.until = to, now, until
	return x
}

// heldBy goes through the events in ranges that a subscriber has.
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

// extend lets a subscriber keep events that it has for longer.
func (h *pendingSet) extend(ranges []fsm.Range, of *member, until time.Time) {
	for x := range h.heldBy(of, ranges...) {
		x.until = until
	}
}

// reconcile takes the events that wait in a subscriber's buffer, in their order, after its receipts.
// The subscriber has given back all others that its program has not received; true if there are any.
func (h *pendingSet) reconcile(m *member, buffered []fsm.Range, now time.Time) (freed bool) {
	h.extend(buffered, m, now.Add(m.ackWait))
	for x := range h.heldBy(m, allEvents) {
		switch {
		case x.received || protocol.InRanges(buffered, x.number):
		case m.receipts:
			x.free(now)
			freed = true
		case len(buffered) > 0 || now.Sub(x.since) < m.ackWait/2:
			x.receive() // without receipts, what has left the buffer went to the program
		default:
			x.received = true // or the client dropped its buffer as the program hung: no attempt
		}
	}
	return freed
}

// release lets others have the events of a subscriber that is gone, from a time on. A client that
// sends no receipts cannot tell that an event crashes it. For such a one the first event counts as
// received, unless it is the first time that a subscriber vanishes with it.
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
