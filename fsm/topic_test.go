package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// twinTopic is a topic of the twin, with all its events.
type twinTopic struct {
	Topic
	segments [][]Event
	cursors  map[string]*twinCursor
}

type twinCursor struct {
	Cursor
	from  uint64
	acked map[uint64]bool
}

type twinEventID struct {
	key    string
	number uint64
}

func (w *twin) doTopics(c Command) Result {
	r := Result{Revision: w.revision}
	topic := w.topics[c.Name]
	switch c.Kind {
	case KindPutTopic:
		if topic == nil {
			topic = &twinTopic{Name: c.Name, Created: w.revision, First: 1, cursors: map[string]*twinCursor{}}
			w.topics[c.Name] = topic
		}
		topic.Limits, topic.Settings = c.Limits, c.Settings
		topic.retain(w.time)
		return r
	case KindRemoveTopics:
		for _, name := range c.Names {
			if w.topics[name] != nil {
				delete(w.topics, name)
				r.Count++
			}
		}
		return r
	case KindExpire:
		for _, topic := range w.topics {
			before := len(topic.segments)
			if topic.Limits.Age > 0 {
				topic.retain(w.time)
			}
			if len(topic.segments) < before {
				r.Count++
			}
		}
		return r
	case KindDiskFull:
		if w.nodes[c.Node.ID].Removed {
			r.Code = NodeRemoved
		} else {
			w.full[c.Node.ID] = true
		}
		return r
	case KindDiskFree:
		delete(w.full, c.Node.ID)
		return r
	case KindNoop:
		return r
	}
	if topic == nil {
		if c.Kind != KindRemoveCursor {
			r.Code = UnknownTopic
		}
		return r
	}
	switch c.Kind {
	case KindAppend:
		return w.append(topic, c)
	case KindPurge:
		first := topic.First
		topic.First = max(first, min(c.Number, topic.Last+1))
		r.Count = int(topic.First - first)
		if r.Count > 0 {
			topic.retain(w.time)
		}
	case KindPutCursor:
		x := topic.cursors[c.Cursor.Name]
		if x == nil {
			x = &twinCursor{from: c.Cursor.Next, acked: map[uint64]bool{}}
			x.Created = w.revision
			if x.from == 0 {
				x.from = topic.Last + 1
			}
			topic.cursors[c.Cursor.Name] = x
		}
		created := x.Created
		x.Cursor = *c.Cursor
		x.Created = created
	case KindAck:
		x := topic.cursors[c.Cursor.Name]
		if x == nil {
			r.Code = UnknownCursor
			return r
		}
		for n := uint64(1); n <= topic.Last; n++ {
			for _, a := range c.Cursor.Acked {
				if n < topic.First || a.First <= n && n <= a.Last {
					x.acked[n] = true
				}
			}
		}
		x.from = max(x.from, topic.First)
	case KindRemoveCursor:
		if topic.cursors[c.Cursor.Name] != nil {
			delete(topic.cursors, c.Cursor.Name)
			r.Count = 1
		}
	}
	return r
}

func (w *twin) append(topic *twinTopic, c Command) Result {
	r := Result{Revision: w.revision}
	var added []NewEvent
	for _, e := range c.Events {
		key := idKey(topic.Created, e.ID)
		known := slices.IndexFunc(w.eventIDs, func(x twinEventID) bool { return x.key == key })
		switch {
		case e.ID == "":
		case known >= 0:
			r.Number = w.eventIDs[known].number
			continue
		case slices.ContainsFunc(added, func(x NewEvent) bool { return x.ID == e.ID }):
			continue
		}
		added = append(added, e)
	}
	switch {
	case len(added) == 0:
		return r
	case c.Expect > 0 && c.Expect != topic.Last+1:
		return Result{Code: ConditionFailed, Revision: w.revision, Number: topic.Last}
	case w.refusesEvents():
		return Result{Code: DiskFull, Revision: w.revision, Text: slices.Sorted(maps.Keys(w.full))[0]}
	}
	for i, e := range c.Events { // in the order of the command, for the number of the last one
		key := idKey(topic.Created, e.ID)
		known := slices.IndexFunc(w.eventIDs, func(x twinEventID) bool { return x.key == key })
		if e.ID != "" && known >= 0 {
			r.Number = w.eventIDs[known].number
			continue
		}
		topic.Last++
		r.Number = topic.Last
		r.Count++
		if e.ID != "" {
			w.eventIDs = append(w.eventIDs, twinEventID{key, topic.Last})
		}
		event := Event{Number: topic.Last, Time: w.time, ID: e.ID, Key: e.Key, Data: c.Events[i].Data}
		last := len(topic.segments) - 1
		if last < 0 || topic.isFull(topic.segments[last], w.time) {
			topic.segments = append(topic.segments, nil)
			last++
		}
		topic.segments[last] = append(topic.segments[last], event)
	}
	topic.retain(w.time)
	return r
}

func (t *twinTopic) isFull(events []Event, now int64) bool {
	size := len(segmentOf(events))
	if share := int(t.Limits.Bytes / 16); t.Limits.Bytes > 0 && size >= max(share, 64<<10) {
		return true
	}
	return size >= 8<<20 || t.Limits.Age > 0 && now-events[0].Time >= int64(t.Limits.Age/16)
}

func segmentOf(events []Event) (b []byte) {
	for _, e := range events {
		b = AppendEvent(b, &e)
	}
	return b
}

func (t *twinTopic) retain(now int64) {
	if kept := t.Limits.Events; kept > 0 && t.Last >= kept {
		t.First = max(t.First, t.Last-kept+1)
	}
	size := func() (n int) {
		for _, s := range t.segments {
			n += len(segmentOf(s))
		}
		return n
	}
	for len(t.segments) > 0 {
		oldest := t.segments[0]
		end := oldest[len(oldest)-1]
		if end.Number >= t.First && (t.Limits.Age == 0 || now-end.Time < int64(t.Limits.Age)) &&
			(t.Limits.Bytes == 0 || len(t.segments) == 1 || size() <= int(t.Limits.Bytes)) {
			break
		}
		t.segments = t.segments[1:]
		t.First = max(t.First, end.Number+1)
	}
}

func (w *twin) dumpTopics(b *strings.Builder) {
	for _, name := range slices.Sorted(maps.Keys(w.topics)) {
		t := w.topics[name]
		topic := t.Topic
		var segments []Segment
		for _, s := range t.segments {
			raw := segmentOf(s)
			topic.Bytes += uint64(len(raw))
			last := s[len(s)-1]
			segments = append(segments, Segment{s[0].Number, last.Number, uint64(len(raw)), crc32.Checksum(raw, castagnoli), s[0].Time, last.Time})
		}
		var cursors []Cursor
		for _, name := range slices.Sorted(maps.Keys(t.cursors)) {
			x := t.cursors[name]
			c := x.Cursor
			c.Acked = nil
			for c.Next = x.from; x.acked[c.Next]; {
				c.Next++
			}
			for _, n := range slices.Sorted(maps.Keys(x.acked)) {
				switch last := len(c.Acked) - 1; {
				case n < c.Next:
				case last >= 0 && c.Acked[last].Last == n-1:
					c.Acked[last].Last = n
				default:
					c.Acked = append(c.Acked, Range{n, n})
				}
			}
			cursors = append(cursors, c)
		}
		dumpTopic(b, topic, segments, cursors)
	}
	for _, x := range w.eventIDs {
		fmt.Fprintf(b, "event %q is %d\n", x.key, x.number)
	}
	for _, id := range slices.Sorted(maps.Keys(w.full)) {
		fmt.Fprintf(b, "full %q\n", id)
	}
}

// files does with the files of topics what a node does.
type files map[[2]uint64][]byte

func newFiles(s *State) files {
	f := files{}
	s.Store(func(writes []Write) {
		for _, w := range writes {
			key := [2]uint64{w.Topic, w.Segment}
			switch {
			case w.Removed && w.Segment == 0:
				maps.DeleteFunc(f, func(key [2]uint64, _ []byte) bool { return key[0] == w.Topic })
			case w.Removed:
				delete(f, key)
			default:
				f[key] = append(f[key][:w.Offset:w.Offset], w.Data...)
			}
		}
	})
	return f
}

// check compares the files with the segments of the state, and with the events of the twin.
func (f files) check(t *testing.T, v *View, w *twin) {
	t.Helper()
	n := 0
	for topic := range v.Topics("") {
		for i, s := range slices.Collect(topic.Segments(0)) {
			n++
			b := f[[2]uint64{topic.Created, s.First}]
			if uint64(len(b)) != s.Bytes || crc32.Checksum(b, castagnoli) != s.Sum {
				t.Fatalf("topic %q, segment %+v: the file has %d bytes with checksum %08x", topic.Name, s, len(b), crc32.Checksum(b, castagnoli))
			}
			for _, want := range w.topics[topic.Name].segments[i] {
				got, size, err := ParseEvent(b)
				if err != nil || !reflect.DeepEqual(got, want) {
					t.Fatalf("topic %q, segment %+v: got %+v, %v, want %+v", topic.Name, s, got, err, want)
				}
				b = b[size:]
			}
		}
	}
	if len(f) != n {
		t.Fatalf("%d files for %d segments", len(f), n)
	}
}

func TestParseEvent(t *testing.T) {
	t.Parallel()
	want := Event{Number: math.MaxInt64, Time: -1, ID: strings.Repeat("i", 300), Key: "ü", Data: []byte{0, 1}}
	raw := AppendEvent([]byte("x"), &want)[1:]
	if got, n, err := ParseEvent(append(raw, 7)); err != nil || n != len(raw) || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v of %d bytes, %v, want %+v of %d", got, n, err, want, len(raw))
	}
	for i := range raw {
		if e, n, err := ParseEvent(raw[:i]); n != 0 || err != nil {
			t.Errorf("cut at %d: got %+v of %d bytes, %v, want nothing", i, e, n, err)
		}
		damaged := bytes.Clone(raw)
		damaged[i] ^= 4
		e, n, err := ParseEvent(damaged)
		if longer := i < 4 && n == 0 && err == nil; !longer && !errors.Is(err, ErrCorrupt) {
			t.Errorf("byte %d changed: got %+v of %d bytes, %v, want ErrCorrupt", i, e, n, err)
		}
	}
	for name, body := range map[string][]byte{
		"nothing":              {},
		"no id":                make([]byte, eventFixed),
		"no key":               make([]byte, eventFixed+1),
		"an id that is longer": append(make([]byte, eventFixed), 9, 'i'),
	} {
		raw := append(make([]byte, eventFrame), body...)
		raw[3] = byte(len(body))
		sum := crc32.Checksum(body, castagnoli)
		raw[4], raw[5], raw[6], raw[7] = byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)
		if e, _, err := ParseEvent(raw); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %+v, %v, want ErrCorrupt", name, e, err)
		}
	}
}

func TestTopicExpired(t *testing.T) {
	t.Parallel()
	s := New()
	apply(t, s, Command{Kind: KindSetFormat, Format: 2}, Command{Kind: KindPutTopic, Name: "t", Limits: Limits{Age: time.Minute}},
		Command{Kind: KindAppend, Name: "t", Events: []NewEvent{{}}, Time: 5})
	topic, _ := s.View().Topic("t")
	if topic.Expired(int64(time.Minute)) || !topic.Expired(int64(time.Minute)+5) {
		t.Errorf("%+v: expired one minute after its event: want true, and false before", topic)
	}
	if _, ok := s.View().Topic("u"); ok {
		t.Error("there is a topic that nobody made")
	}
}

// refusesEvents leaves out [NoRoomDocument], which no generated command names.
func (w *twin) refusesEvents() bool {
	surplus := 0 // nodes with room minus nodes without
	for id, n := range w.nodes {
		switch {
		case n.Removed:
		case w.full[id]:
			surplus--
		default:
			surplus++
		}
	}
	return len(w.full) > 0 && (w.format < QuorumRoomFormat || surplus <= 0)
}
