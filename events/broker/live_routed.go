package broker

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

// routed is a run of events inside a node: they differ only in their messages, and have consecutive
// sequence numbers. It is immutable, so all queues share it and a further subscriber costs almost
// nothing.
type routed struct {
	protocol.Event        // the first event of the run
	folded         string // the topic, case-folded for matching
	count          int
	messages       []byte // encoded as in a batch
	batch          []byte // a complete batch of just these events; nil for a part of a run
	// revision identifies the log entry from which every node derives the events itself. It is zero
	// for live events.
	revision uint64
}

// routedBytes is the approximate overhead of a routed.
const routedBytes = 200

// newRouted makes a run of one event, and copies its payload.
func newRouted(e protocol.Event) *routed {
	return newRun(e.Topic, []protocol.Submission{{Topic: e.Topic, Serializer: e.Serializer, Payload: e.Payload}}).numbered(e.Publisher, e.Sequence, e.Time)
}

// newRun copies events of one topic and serializer into a run. The caller must call numbered.
func newRun(topic string, events []protocol.Submission) *routed {
	r := &routed{Topic: topic, Serializer: events[0].Serializer, folded: foldTopic(topic), count: len(events)}
	size := r.headBytes()
	for i := range events {
		size += binary.MaxVarintLen32 + len(events[i].Payload)
	}
	// There is room for the head of a batch in front of the messages.
	r.batch = make([]byte, r.headBytes(), size)
	for i := range events {
		r.batch = binary.AppendUvarint(r.batch, uint64(len(events[i].Payload)))
		r.batch = append(r.batch, events[i].Payload...)
	}
	r.messages = r.batch[r.headBytes():]
	r.Payload, _ = protocol.CutMessage(r.messages, 0)
	return r
}

// headBytes bounds the size of the run's batch without its messages.
func (r *routed) headBytes() int { return 64 + len(r.Topic) }

// numbered sets the publisher, first sequence number and time of a run. The run must not be shared
// yet.
func (r *routed) numbered(publisher protocol.PublisherID, sequence uint64, at time.Time) *routed {
	r.Publisher, r.Sequence, r.Time = publisher, sequence, at
	var room [64 + topic.MaxBytes]byte
	head := binary.AppendUvarint(r.AppendHead(protocol.AppendBatchHeader(room[:0], protocol.StreamOpen, 0, "")), uint64(r.count))
	r.batch = r.batch[r.headBytes()-len(head):]
	copy(r.batch, head)
	return r
}

// bytes is about the memory that the run occupies.
func (r *routed) bytes() int { return len(r.messages) + routedBytes }

// last returns the sequence number of the last event.
func (r *routed) last() uint64 { return r.Sequence + uint64(r.count) - 1 }

// isFollowedBy reports whether the events of next could be in one run with those of r.
func (r *routed) isFollowedBy(next *routed) bool {
	return next.Sequence == r.last()+1 && next.Publisher == r.Publisher && next.Time == r.Time &&
		next.Topic == r.Topic && next.Serializer == r.Serializer
}

// from returns the run without its first n events, which must not be all. The two share memory.
func (r *routed) from(n int) *routed {
	if n == 0 {
		return r
	}
	rest := *r
	rest.batch = nil
	rest.count -= n
	rest.Sequence += uint64(n)
	rest.messages = r.messages[r.end(n):]
	rest.Payload, _ = protocol.CutMessage(rest.messages, 0)
	return &rest
}

// first returns the first n events of the run, at least 1. It copies them rather than pin a much
// larger run.
func (r *routed) first(n int) *routed {
	if n == r.count {
		return r
	}
	part := *r
	part.batch = nil
	part.count = n
	part.messages = r.messages[:r.end(n)]
	if len(part.messages) < len(r.messages)/2 {
		part.messages = slices.Clone(part.messages)
		part.Payload, _ = protocol.CutMessage(part.messages, 0)
	}
	return &part
}

// end returns where in messages the n-th event ends.
func (r *routed) end(n int) (end int) {
	for range n {
		_, end = protocol.CutMessage(r.messages, end)
	}
	return end
}

// appendRuns appends events to a batch, in as few runs as possible.
func appendRuns(b []byte, events []*routed) []byte {
	for len(events) > 0 {
		parts, count := 1, events[0].count
		for parts < len(events) && events[parts-1].isFollowedBy(events[parts]) {
			count += events[parts].count
			parts++
		}
		b = binary.AppendUvarint(events[0].AppendHead(b), uint64(count))
		for _, e := range events[:parts] {
			b = append(b, e.messages...)
		}
		events = events[parts:]
	}
	return b
}
