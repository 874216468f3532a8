package broker

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

const maxTopicCounts = 1_000

// publisherMoved is the reason given for a gap when a publisher's events start to arrive through
// another node.
const publisherMoved = "a publisher left a node, which may have lost some"

// subscriber receives events from a router: a stream, a callback, or another node on behalf of its
// streams. The router holds its lock during the calls, so they must not block.
type subscriber interface {
	// put queues events, and drops some if there is no room. If the result is not nil, the
	// publisher must call it to wait.
	put(e *routed) wait
	// miss reports a loss.
	miss(l loss)
	// isFull reports whether publishers have to wait for it.
	isFull() bool
}

// wait returns when a subscriber has room again, or when ctx ends.
type wait func(ctx context.Context)

// router matches events to subscribers. The node where an event enters the cluster decides who gets
// it: its own streams, callbacks, and other nodes with matching streams. Such a node passes the
// event only to its streams, and to the callbacks that the first node names.
type router struct {
	*host

	mu         sync.Mutex              // guards what follows, and the outbox of each peer
	streams    topic.Index[subscriber] // this node's streams
	assigned   topic.Index[subscriber] // callbacks and other nodes
	callbacks  map[string]subscriber
	sequence   uint64 // last sequence number assigned on behalf of a publisher
	publishers protocol.PublisherSet
	published  map[string]uint64 // events, by folded topic
	trail      []*trailEntry     // the latest appends to durable topics that have callbacks, oldest first
}

func newRouter(h *host) *router {
	return &router{host: h, callbacks: map[string]subscriber{}, published: map[string]uint64{}}
}

// gather groups events into runs.
func gather(events []protocol.Submission) []*routed {
	runs := make([]*routed, 0, 1)
	for len(events) > 0 {
		first, n, bytes := &events[0], 0, 0
		for n < len(events) && bytes < protocol.BatchBytes && events[n].Topic == first.Topic && events[n].Serializer == first.Serializer {
			bytes += len(events[n].Payload)
			n++
		}
		runs = append(runs, newRun(first.Topic, events[:n]))
		events = events[n:]
	}
	return runs
}

// publish routes events to all subscribers, and waits for those with the policy Block. Id and first
// are the publisher and its first sequence number. With the zero id, the node assigns both.
func (r *router) publish(ctx context.Context, id protocol.PublisherID, first uint64, events []protocol.Submission) error {
	if !r.isRunning() {
		return errNotRunning()
	}
	now, runs := time.Now(), gather(events)
	var waits []wait
	r.mu.Lock()
	if id == (protocol.PublisherID{}) {
		id, first = r.id, r.sequence+1
		r.sequence += uint64(len(events))
	}
	for _, e := range runs {
		e.numbered(id, first, now)
		first += uint64(e.count)
		// Check the node's own sequence numbers too: an event may come back from a node that
		// forwarded it to a callback's new owner.
		late, gap := r.publishers.Advance(id, e.Sequence, e.count, "")
		if gap {
			r.missLocked(loss{gap: publisherMoved})
		}
		r.drop(dropLate, late)
		if late == e.count {
			continue
		}
		e = e.from(late)
		r.countLocked(e)
		waits = r.routeLocked(e, waits)
	}
	r.mu.Unlock()
	r.counters.published.Add(uint64(len(events)))
	if waits != nil {
		ctx, cancel := context.WithTimeout(ctx, protocol.BlockTimeout)
		defer cancel()
		for _, until := range waits {
			until(ctx)
		}
	}
	return nil
}

// countLocked counts events for their topic.
func (r *router) countLocked(e *routed) {
	if _, known := r.published[e.folded]; known || len(r.published) < maxTopicCounts {
		r.published[e.folded] += uint64(e.count)
	}
}

// routeLocked passes events that enter the cluster here to all subscribers, and appends to waits
// what their publisher must wait for.
func (r *router) routeLocked(e *routed, waits []wait) []wait {
	give := func(s subscriber) {
		if until := s.put(e); until != nil {
			waits = append(waits, until)
		}
	}
	r.streams.Match(e.folded, give)
	r.assigned.Match(e.folded, give)
	return waits
}

// deliverLocked passes forwarded events to local subscribers: to the streams if streams is set, and
// to the callbacks in targets. A node forwards each event once, so a late one is no duplicate: a
// later event of its publisher overtook it on another path. It is reported as lost.
func (r *router) deliverLocked(e *routed, late bool, streams bool, targets []string) {
	give := func(s subscriber) {
		if late {
			s.miss(loss{lost: uint64(e.count)})
		} else {
			s.put(e)
		}
	}
	if streams {
		r.streams.Match(e.folded, give)
	}
	for _, uri := range targets {
		switch cb, _ := r.callbacks[uri].(*callback); {
		case cb == nil:
			r.drop(dropMoved, e.count)
		case late && cb.worker != nil && !cb.worker.hasTimelyEvents:
			// The event has gone by way of the previous owner, but nothing has overtaken it for this callback.
			cb.worker.queue.put(e)
		default:
			give(cb)
		}
	}
}

// miss reports a loss to all subscribers of this node.
func (r *router) miss(l loss) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.missLocked(l)
}

func (r *router) missLocked(l loss) {
	for s := range r.streams.Values() {
		s.miss(l)
	}
	for _, s := range r.callbacks {
		s.miss(l)
	}
}

// missTopicLocked reports a loss to the subscribers of a topic.
func (r *router) missTopicLocked(topic string, l loss) {
	r.streams.Match(topic, func(s subscriber) { s.miss(l) })
	r.assigned.Match(topic, func(s subscriber) { s.miss(l) })
}

// hasSubscribersLocked reports whether anybody subscribes to a topic.
func (r *router) hasSubscribersLocked(topic string) (heard bool) {
	r.streams.Match(topic, func(subscriber) { heard = true })
	r.assigned.Match(topic, func(subscriber) { heard = true })
	return heard
}

// full returns up to most patterns of subscribers of this node for which publishers have to wait.
func (r *router) full(most int) (patterns []topic.Pattern) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range []*topic.Index[subscriber]{&r.streams, &r.assigned} {
		for s := range x.Values() {
			if !s.isFull() {
				continue
			}
			for p := range x.PatternsOf(s) {
				if len(patterns) == most {
					return patterns
				}
				patterns = append(patterns, p)
			}
		}
	}
	return patterns
}
