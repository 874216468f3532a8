package broker

import (
	"fmt"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// memory stores the events of durable topics for [Standalone]. The zero value is ready.
type memory struct {
	mu       sync.Mutex
	segments map[segmentID][]byte // append-only
}

// segmentID is [fsm.Write].Topic and Segment.
type segmentID struct{ topic, segment uint64 }

// write applies the writes of a log entry. [fsm.State.Store] calls it.
func (m *memory) write(writes []fsm.Write) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.segments == nil {
		m.segments = map[segmentID][]byte{}
	}
	for _, w := range writes {
		id := segmentID{w.Topic, w.Segment}
		switch {
		case !w.Removed:
			m.segments[id] = append(m.segments[id], w.Data...)
		case w.Segment != 0:
			delete(m.segments, id)
		default:
			for other := range m.segments {
				if other.topic == w.Topic {
					delete(m.segments, other)
				}
			}
		}
	}
}

// read is [Cluster].ReadEvents for a view of the state.
func (m *memory) read(v *fsm.View, topic string, from uint64, maxBytes int) (events []fsm.Event, err error) {
	t, ok := v.Topic(topic)
	if !ok {
		return nil, nil
	}
	from = max(from, t.First)
	for s := range t.Segments(from) {
		m.mu.Lock()
		b := m.segments[segmentID{t.Created, s.First}]
		m.mu.Unlock()
		if uint64(len(b)) < s.Bytes {
			return events, nil // removed since the view was taken
		}
		for b = b[:s.Bytes]; len(b) > 0; {
			e, n, err := fsm.ParseEvent(b)
			if err != nil || n == 0 {
				return nil, fmt.Errorf("events: topic %q: segment %d: %w", topic, s.First, err)
			}
			b = b[n:]
			if e.Number < from {
				continue
			}
			events = append(events, e)
			maxBytes -= n
			if maxBytes <= 0 {
				return events, nil
			}
		}
	}
	return events, nil
}
