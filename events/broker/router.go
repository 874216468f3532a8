package broker

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/events/topic"
)

const maxTopicCounts = 1_000

// publisherMoved is why subscribers may have lost events when one came by another node than those
// before.
const publisherMoved = "a publisher left a node, which may have lost some"

// subscriber gets events from a router: a stream, a callback, or another node on behalf of its own
// subscribers. The router calls it with its lock held, so it never waits.
type subscriber interface {
	// put gives it events, of which it drops some if it has no room. The publisher of these events
	// has to wait for what put returns, if that is not nil.
	put(e *routed) wait
	// miss tells it that events are missing.
	miss(l loss)
	// isFull reports whether publishers have to wait for it.
	isFull() bool
}

// wait returns when a subscriber has room again, or when ctx ends.
type wait func(ctx context.Context)

// router gives events to subscribers. For each event, the node where it enters the cluster decides
// who gets it: streams of that node, callbacks, and other nodes that have streams for it. On those
// it goes to their streams, and to the callbacks that the first node names.
type router struct {
	*host

	mu         sync.Mutex              // guards what follows, and the outbox of each peer
	streams    topic.Index[subscriber] // of this node
	assigned   topic.Index[subscriber] // callbacks and other nodes
	callbacks  map[string]subscriber
	sequence   uint64 // of the last event whose publisher did not number it
	publishers protocol.PublisherSet
	published  map[string]uint64 // events, by folded topic
}

func newRouter(h *host) *router {
	return &router{host: h, callbacks: map[string]subscriber{}, published: map[string]uint64{}}
}

// gather makes runs of events.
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

// publish gives events to all who subscribe, and waits for those with the policy Block. A publisher
// that numbers its events gives its id and the number of the first one. The zero id stands for a
// publisher that does not.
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
		// Numbers of the node itself are checked, too: an event may have come back from a node that
		// passed it on for a callback.
		late, gap := r.publishers.Advance(id, e.Sequence, e.count, "")
		if gap {
			r.missLocked(loss{gap: publisherMoved})
		}
		if r.drop(dropLate, late); late == e.count {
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

// routeLocked gives events that enter here to all subscribers, and adds to waits what their
// publisher has to wait for.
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

// deliverLocked gives events that entered at another node to subscribers of this one: to its
// streams if streams is set, and to the callbacks with the URIs in targets. A node sends each event
// once, so one that is late was overtaken by a later one of its publisher on another way. It is
// lost, and its subscribers learn that.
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
		if s := r.callbacks[uri]; s != nil {
			give(s)
		} else {
			r.drop(dropMoved, e.count)
		}
	}
}

// miss tells all subscribers of this node that events may be missing.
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

// missTopicLocked tells the subscribers to a topic.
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
