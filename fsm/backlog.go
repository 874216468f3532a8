package fsm

import (
	"cmp"
	"math"
	"slices"
)

// Backlog describes the events that a cursor has not acknowledged.
type Backlog struct {
	Ready   uint64 // events that are deliverable, or delivered and not acknowledged
	Waiting uint64 // events that wait for their time, or for a retry
	// Oldest is the offset of the first ready event that is not in the cursor's [Schedule], or 0.
	Oldest uint64
	// DueSince is the due time of the first ready event in the [Schedule], or 0.
	DueSince int64
}

// Backlog returns the backlog of a cursor at a time.  It leaves out the events at the offsets in except,
// which must be sorted.
func (t *Topic) Backlog(c *Cursor, now int64, except []uint64) Backlog {
	isExcepted := func(number uint64) bool {
		_, found := slices.BinarySearch(except, number)
		return found
	}
	b := Backlog{Ready: t.countUnscheduled(c), Waiting: uint64(c.Schedule.Len())}
	for _, number := range except {
		if t.IsPending(c, number) && !c.Schedule.has(number) {
			b.Ready--
		}
	}
	if b.Ready > 0 {
		b.Oldest = c.NextUnscheduled(t.First)
		for isExcepted(b.Oldest) {
			b.Oldest = c.NextUnscheduled(b.Oldest + 1)
		}
	}
	for number, due := range c.Schedule.ByDue() {
		if due > now {
			break
		}
		b.Waiting--
		if !isExcepted(number) {
			b.Ready++
			b.DueSince = cmp.Or(b.DueSince, due)
		}
	}
	return b
}

// Pending returns the number of unacknowledged events in the topic, and the offset of the oldest.  It
// includes those that are not due, unlike [Topic.Backlog].
func (t *Topic) Pending(c *Cursor) (n, oldest uint64) {
	firstScheduled := uint64(math.MaxUint64)
	if c.Schedule.Len() > 0 {
		firstScheduled, _ = c.Schedule.byOffset.first()
	}
	return t.countUnscheduled(c) + uint64(c.Schedule.Len()), min(c.NextUnscheduled(t.First), firstScheduled)
}

// countUnscheduled counts the pending events that are not in the schedule.
func (t *Topic) countUnscheduled(c *Cursor) uint64 {
	from := max(t.First, c.Next)
	n := t.Last + 1 - min(from, t.Last+1)
	for _, r := range c.Acked {
		if r.Last >= t.First {
			n -= r.Last + 1 - max(r.First, t.First)
		}
	}
	acked := c.Acked
	for number := range c.Schedule.From(from) {
		for len(acked) > 0 && acked[0].Last < number {
			acked = acked[1:]
		}
		if len(acked) == 0 || number < acked[0].First {
			n--
		}
	}
	return n
}

// IsPending reports whether a cursor has yet to acknowledge an event, and can still get it.
func (t *Topic) IsPending(c *Cursor, number uint64) bool {
	isRetained := t.First <= number && number <= t.Last
	return c.Schedule.has(number) || (isRetained && !c.HasPassed(number))
}

// NextUnscheduled returns the first offset from number on that is neither acknowledged nor in the
// schedule.  It may be beyond the last event.
func (c *Cursor) NextUnscheduled(number uint64) uint64 {
	number = max(number, c.Next)
	for {
		number = c.Schedule.skip(number)
		r, found := c.rangeOf(number)
		if !found {
			return number
		}
		number = r.Last + 1
	}
}
