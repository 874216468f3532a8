package segments

import (
	"fmt"
	"io"
	"os"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// place identifies an event in a segment.  It is the key of the cache of byte offsets.
type place struct {
	ID
	number uint64
}

// landmark is an event's number and its byte offset in its segment.  A segment that has been read has
// one for each readBytes, so that a delayed event is found without scanning the megabytes before it.
type landmark struct{ number, offset uint64 }

const (
	maxPlaces = 4096     // capacity of the caches Files.places and Files.landmarks
	readBytes = 64 << 10 // size of one read, unless an event is larger
)

// Damage is a segment whose file does not have what the state machine wrote, or is missing.
type Damage struct {
	ID
	Err error
}

func (d *Damage) Error() string {
	return fmt.Sprintf("segments: topic %x, segment %x: %v", d.Topic, d.Segment, d.Err)
}

func (d *Damage) Unwrap() error { return d.Err }

// Read returns events of a topic from the given number on: at least one if there is one, and about
// maxBytes.  They belong to the caller.
func (f *Files) Read(t *fsm.Topic, from uint64, maxBytes int) (events []fsm.Event, d *Damage) {
	from, maxBytes = max(from, t.First), max(maxBytes, 1)
	for s := range t.Segments(from) {
		id := ID{t.Created, s.First}
		n, err := f.read(id, &s, from, maxBytes, &events)
		if err != nil && len(events) > 0 {
			break // return the good events; the next call reports the damage
		}
		if err != nil {
			return nil, &Damage{id, err}
		}
		maxBytes -= n
		if maxBytes <= 0 {
			break
		}
	}
	return events, nil
}

// read adds events of one segment, and returns how many bytes they have.
func (f *Files) read(id ID, s *fsm.Segment, from uint64, maxBytes int, events *[]fsm.Event) (bytes int, err error) {
	file, err := os.Open(f.file(id))
	if err != nil {
		return 0, err
	}
	defer file.Close()
	next, at := f.nearest(id, s, from)
	size := readBytes
	var passed []landmark
	for at < s.Bytes && bytes < maxBytes {
		passed = append(passed, landmark{next, at})
		b := make([]byte, min(uint64(size), s.Bytes-at))
		// If a part is missing, the events before it are good.  Its zeros fail the checksum.
		if n, err := file.ReadAt(b, int64(at)); n == 0 {
			return 0, err
		}
		parsed := 0
		size = readBytes
		for bytes < maxBytes && parsed < len(b) {
			n := fsm.EventSize(b[parsed:])
			if n == 0 {
				break
			}
			if next >= from { // earlier events are skipped without parsing
				if n > len(b)-parsed {
					size = max(size, n)
					break
				}
				e, _, err := fsm.ParseEvent(b[parsed:])
				if err != nil {
					return 0, err
				}
				if e.Number != next {
					return 0, fmt.Errorf("event %d, want %d", e.Number, next)
				}
				*events = append(*events, e)
				bytes += n
			}
			parsed, next = parsed+n, next+1
		}
		at += uint64(parsed)
		if at > s.Bytes || (parsed == 0 && at+uint64(len(b)) == s.Bytes) {
			return 0, fmt.Errorf("event %d: %w", next, io.ErrUnexpectedEOF)
		}
	}
	f.remember(place{id, next}, at)
	if bytes > 0 && len(passed) > 1 { // only a sound event shows that the lengths before it were right
		f.rememberLandmarks(id, passed)
	}
	return bytes, nil
}

// nearest returns the number and byte offset of the closest known event at or before from.  A
// sequential reader finds its exact position in the cache.  Other readers start at the last landmark,
// after the last gap, or at the start of the segment.
func (f *Files) nearest(id ID, s *fsm.Segment, from uint64) (number, offset uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at, ok := f.places[place{id, from}]; ok {
		return from, at
	}
	number = s.First
	for _, l := range f.landmarks[id] {
		if l.number > number && l.number <= from {
			number, offset = l.number, l.offset
		}
	}
	for _, g := range f.missing[id] {
		if g.Next > number && g.Next <= from {
			number, offset = g.Next, g.To
		}
	}
	return number, offset
}

func (f *Files) rememberLandmarks(id ID, passed []landmark) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.landmarks) >= maxPlaces {
		clear(f.landmarks)
	}
	known := f.landmarks[id]
	for _, l := range passed {
		slot := int(l.offset / readBytes)
		for len(known) <= slot {
			known = append(known, landmark{})
		}
		known[slot] = l
	}
	f.landmarks[id] = known
}

func (f *Files) remember(p place, offset uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.places) >= maxPlaces {
		clear(f.places)
	}
	f.places[p] = offset
}
