package events

import (
	"cmp"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// The bounds of what a durable subscription has under way.
const (
	maxHandouts = 10_000 // events that subscribers have
	maxGaps     = 500    // ranges of acknowledged events behind the oldest that is not
	minRead     = 4 << 10
)

// handouts says which events of a durable subscription somebody has, so that no other subscriber
// gets them meanwhile. The replicated state says which are acknowledged, and the latest view
// counts. The zero value is ready. It is not safe for concurrent use.
type handouts struct {
	revision    uint64 // of the view
	first, last uint64 // events of the topic
	average     uint64 // bytes of one of them
	cursor      fsm.Cursor
	out         []handout // in the order of their numbers
}

// handout is an event that a subscriber has, or that waits for another try.
type handout struct {
	number uint64
	until  time.Time // when others may have it
	to     *member   // nil while it waits
	tries  int       // with the present one
}

// learn takes over a view of the state; false if the subscription is gone. An older view than
// before changes nothing.
func (h *handouts) learn(v *fsm.View, topic, name string) bool {
	if v.Revision() < h.revision {
		return h.cursor.Name != ""
	}
	t, _ := v.Topic(topic)
	x, ok := t.Cursor(name)
	if x.Created != h.cursor.Created {
		h.out = nil // it is another one of that name
	}
	h.revision, h.first, h.last, h.cursor = v.Revision(), t.First, t.Last, x
	h.average = t.Bytes / max(t.Last+1-t.First, 1)
	next, acked := h.next(), x.Acked
	h.out = slices.DeleteFunc(h.out, func(o handout) bool {
		for len(acked) > 0 && acked[0].Last < o.number {
			acked = acked[1:]
		}
		return o.number < next || len(acked) > 0 && acked[0].First <= o.number
	})
	return ok
}

// next is the oldest event that may need a subscriber.
func (h *handouts) next() uint64 { return max(h.first, h.cursor.Next) }

func (h *handouts) find(number uint64) (place int, ok bool) {
	return slices.BinarySearchFunc(h.out, number, func(x handout, n uint64) int { return cmp.Compare(x.number, n) })
}

// available returns the oldest event that can be handed out. If there is none it returns when one
// of those that others have can be, or the zero time.
func (h *handouts) available(now time.Time) (number uint64, later time.Time) {
	acked, place := h.cursor.Acked, 0
	for n := h.next(); n <= h.last; n++ {
		if len(acked) > 0 && acked[0].First <= n {
			n = max(n, acked[0].Last+1) - 1
			acked = acked[1:]
			continue
		}
		for place < len(h.out) && h.out[place].number < n {
			place++
		}
		if place == len(h.out) || h.out[place].number > n {
			if h.isFull() {
				break
			}
			return n, time.Time{}
		}
		if until := h.out[place].until; !until.After(now) {
			return n, time.Time{}
		} else if later.IsZero() || until.Before(later) {
			later = until
		}
	}
	return 0, later
}

// bytes is about how much has to be read for some events.
func (h *handouts) bytes(events int) int {
	return int(min(max(h.average*uint64(events), minRead), answerBytes))
}

// isFull reports whether nobody gets an event that was not handed out before.
func (h *handouts) isFull() bool { return len(h.out) >= maxHandouts || len(h.cursor.Acked) >= maxGaps }

// claim gives an event to a subscriber until a time, and returns which try it is. It returns 0 if
// somebody else has the event, or it is acknowledged.
func (h *handouts) claim(number uint64, to *member, now, until time.Time) (try int) {
	if number < h.first || number > h.last || h.cursor.IsAcked(number) {
		return 0
	}
	place, ok := h.find(number)
	switch {
	case !ok && h.isFull():
		return 0
	case !ok:
		h.out = slices.Insert(h.out, place, handout{number: number})
	case h.out[place].until.After(now):
		return 0
	}
	x := &h.out[place]
	x.to, x.until = to, until
	x.tries++
	return x.tries
}

// extend lets a subscriber keep events that it has for longer.
func (h *handouts) extend(ranges []fsm.Range, of *member, until time.Time) {
	for _, r := range ranges {
		place, _ := h.find(r.First)
		for ; place < len(h.out) && h.out[place].number <= r.Last; place++ {
			if x := &h.out[place]; x.to == of {
				x.until = until
			}
		}
	}
}

// release lets others have the events of a subscriber that is gone, from a time on. It was at work
// with the first of them, which may be why it is gone. So the first event counts as tried, and the
// others do not.
func (h *handouts) release(of *member, at time.Time) {
	first := true
	for i := range h.out {
		x := &h.out[i]
		if x.to != of {
			continue
		}
		x.to, x.until = nil, at
		if !first {
			x.tries--
		}
		first = false
	}
}
