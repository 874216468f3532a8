package fsm

import (
	"cmp"
	"iter"
	"slices"
	"time"
)

// Topic is a durable topic: an ordered log of events that all nodes store on disk.
//
// The state holds only the metadata.  It divides the events into segments, one file each, and
// [State.Store] delivers their content.  So the files of all nodes have the same bytes, whose
// checksums are in the state.
type Topic struct {
	Name    string
	Created uint64 // revision; distinguishes the topic from an earlier one of that name
	Limits  Limits
	// Settings are opaque data of the topic's creator.
	Settings string
	// First and Last are the offsets of the oldest and the newest event.  Offsets start at 1 and
	// have no gaps.  If the topic is empty, First is Last + 1.
	First, Last uint64
	Bytes       uint64 // total size of the segments

	segments tree[uint64, *Segment] // keyed by first offset; the last segment still grows
	cursors  tree[string, *Cursor]
	// delays holds the delayed events, from which new cursors get their schedules.  It may still have
	// events that are already due.
	delays Schedule
}

// Limits are the retention limits of a topic.  When one is exceeded, the oldest events are dropped.
// Zero means no limit.
type Limits struct {
	// Age is the retention time, by the timestamps of the leaders.  An event may stay a sixteenth
	// longer, and until the next command.
	Age time.Duration
	// Bytes limits the total size of the segments.  Up to one segment less may be retained.  A large
	// segment from before the limit stays, even above it, until the others hold all but a sixteenth.
	Bytes  uint64
	Events uint64
}

// Segment is a file with events of a topic.
type Segment struct {
	First, Last  uint64 // offsets of its events
	Bytes        uint64
	Sum          uint32 // CRC-32C of all its bytes
	Begun, Ended int64  // times of its first event and of its last
}

const (
	segmentBytes    = 8 << 20 // size after which a new segment begins
	minSegmentBytes = 64 << 10
	segmentShare    = 16 // a segment holds at most this fraction of a retention limit
)

// Segments yields the segments that have the event at offset from, or later ones.
func (t *Topic) Segments(from uint64) iter.Seq[Segment] {
	return func(yield func(Segment) bool) {
		for _, s := range t.segments.all() {
			if s.Last >= from && !yield(*s) {
				return
			}
		}
	}
}

// Segment returns the segment that begins with that event.
func (t *Topic) Segment(first uint64) (Segment, bool) { return value(t.segments.get(first)) }

// Write is a change of the segment files of a topic.
type Write struct {
	Topic   uint64 // [Topic].Created
	Segment uint64 // [Segment].First
	// Offset is the position of Data in the segment's file.  It is the end of the file, unless the
	// entry is replayed after a restart; then the file has the same bytes there already.
	Offset uint64
	Data   []byte
	// Removed reports that the segment was deleted, or the whole topic if Segment is 0.
	Removed bool
}

// lastSegment returns the segment that still grows, or the zero value.
func (t *Topic) lastSegment() Segment {
	if t.segments.len() == 0 {
		return Segment{}
	}
	return *t.segments.last()
}

// keep stores a segment in the topic, unless the segment is empty.
func (t *Topic) keep(s Segment) {
	if s.First > 0 {
		t.segments = t.segments.put(s.First, &s)
	}
}

// isFull reports whether the next event needs another segment.
func (l *Limits) isFull(s *Segment, now int64) bool {
	most := uint64(segmentBytes)
	if l.Bytes > 0 {
		most = min(most, max(l.Bytes/segmentShare, minSegmentBytes))
	}
	return s.Bytes >= most || (l.Age > 0 && now-s.Begun >= int64(l.Age)/segmentShare)
}

// Expired reports whether the topic has events that are too old at the given time, in nanoseconds
// since 1970.  The leader proposes KindExpire then.
func (t *Topic) Expired(now int64) bool {
	if t.Limits.Age == 0 || t.segments.len() == 0 {
		return false
	}
	_, s := t.segments.first()
	return now-s.Ended >= int64(t.Limits.Age)
}

// Cursor is a durable subscription, which the members of a consumer group share.  It records which
// events of its topic were acknowledged.
//
// Next and Acked may pass over the events in Schedule, which are unacknowledged all the same.  So a
// million events can wait between acknowledged ones, and Acked stays short.
type Cursor struct {
	Name    string
	Created uint64 // revision at which the cursor was created
	// Next is the offset of the oldest unacknowledged event.  It may be lower than the topic's
	// First, since retention drops events regardless.
	Next  uint64
	Acked []Range // acknowledged events after Next, as sorted, non-adjacent ranges
	Delivery
	// By is the actor that subscribed last, see [Command].Actor.  It is empty if that was before
	// format 3.
	By string
	// Schedule has the events that are delayed, retried or requeued, until they are acknowledged.
	Schedule Schedule

	letters letters
}

// Delivery holds the delivery settings of a cursor.  Only the event broker interprets them.
type Delivery struct {
	// Callback is the URI of an object that events are pushed to, or empty if subscribers pull
	// them.
	Callback   string
	Serializer string
	Tries      int    // delivery attempts of an event, after which it goes to Dead
	Dead       string // the dead-letter topic; empty if there is none
}

// Range is a run of events with consecutive offsets.
type Range struct{ First, Last uint64 }

// Cursor returns the cursor with that name.  Cursors yields all of them, sorted by name.
func (t *Topic) Cursor(name string) (Cursor, bool) { return value(t.cursors.get(name)) }
func (t *Topic) Cursors() iter.Seq[Cursor]         { return withPrefix(t.cursors, "") }

// IsAcked reports whether an event was acknowledged.
func (c *Cursor) IsAcked(number uint64) bool { return c.HasPassed(number) && !c.Schedule.has(number) }

// HasPassed reports whether an event is before Next or in Acked.
func (c *Cursor) HasPassed(number uint64) bool {
	_, found := c.rangeOf(number)
	return found || number < c.Next
}

// rangeOf returns the element of Acked that has an offset.
func (c *Cursor) rangeOf(number uint64) (r Range, found bool) {
	i, _ := slices.BinarySearchFunc(c.Acked, number, func(r Range, n uint64) int { return cmp.Compare(r.Last, n) })
	if i == len(c.Acked) {
		return Range{}, false
	}
	return c.Acked[i], c.Acked[i].First <= number
}

// acknowledge adds ranges to Next and Acked, and extends both over the scheduled events that follow them.
func (c *Cursor) acknowledge(more []Range, last uint64) {
	all := slices.Concat(c.Acked, more)
	slices.SortFunc(all, func(a, b Range) int { return int(min(a.First, last+1)) - int(min(b.First, last+1)) })
	c.Next, c.Acked = c.Schedule.skip(c.Next), nil
	for _, r := range all {
		r.First, r.Last = max(r.First, c.Next), min(r.Last, last)
		if r.First > r.Last {
			continue
		}
		r.Last = c.Schedule.skip(r.Last+1) - 1
		switch n := len(c.Acked); {
		case r.First == c.Next:
			c.Next = r.Last + 1
		case n > 0 && r.First <= c.Acked[n-1].Last+1:
			c.Acked[n-1].Last = max(c.Acked[n-1].Last, r.Last)
		default:
			c.Acked = append(c.Acked, r)
		}
	}
}
