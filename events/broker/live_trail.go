package broker

import (
	"encoding/binary"
	"slices"
	"sort"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// maxTrail is the number of log entries that a node's trail keeps at least.
const maxTrail = 1 << 15

// progress is how far a callback has come in the durable topics. The router's lock guards it.
type progress struct {
	noted      uint64 // the revision of its latest entry in the trail
	position   uint64 // the revision up to which this node's latest worker answers for the events
	positionOf uint64 // the assignment of that worker
}

// trailEntry is the events of a range, from an offset on. It is immutable.
type trailEntry struct {
	appendedRange
	from uint64
}

// note adds an entry to the trail if its topic has callbacks, before its events are routed. An owner whose
// disk hangs does not get these events, so the next one finds them by its own trail.
func (r *router) note(entry *trailEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	hasCallbacks := false
	r.assigned.Match(entry.topic, func(s subscriber) {
		if cb, ok := s.(*callback); ok {
			cb.noted, hasCallbacks = entry.revision, true
		}
	})
	if !hasCallbacks {
		return
	}
	if len(r.trail) == 2*maxTrail {
		r.trail = slices.Clone(r.trail[maxTrail:])
	}
	r.trail = append(r.trail, entry)
}

// trailView is the part of the trail that may concern a callback. It is immutable.
type trailView struct {
	entries  []*trailEntry
	patterns []followedPattern
}

// trailOf returns the trail of a callback up to a revision.
func (c *callbacks) trailOf(uri string, upTo uint64) trailView {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	cb := c.all[uri]
	if cb == nil {
		return trailView{}
	}
	return trailView{c.router.trail[:countUpTo(c.router.trail, min(upTo, cb.noted))], cb.patterns}
}

// countUpTo returns the number of entries up to a revision.
func countUpTo(entries []*trailEntry, revision uint64) int {
	return sort.Search(len(entries), func(i int) bool { return entries[i].revision > revision })
}

// concerns reports whether the callback was subscribed to an entry's topic at the time.
func (t trailView) concerns(entry *trailEntry) bool {
	return slices.ContainsFunc(t.patterns, func(p followedPattern) bool { return entry.revision > p.since && p.Match(entry.topic) })
}

// finalPosition returns the position of the worker of an assignment, if that gets no more events. Otherwise it is 0.
func (c *callbacks) finalPosition(uri string, assigned uint64) uint64 {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	if cb := c.all[uri]; cb != nil && cb.worker == nil && cb.positionOf == assigned {
		return cb.position
	}
	return 0
}

// catchUp delivers the events between the predecessor's position and those of the queue, and returns that
// position. Without an answer it does nothing, since a loss is reported and a duplicate is not.
func (w *worker) catchUp(trail trailView) (position uint64) {
	answer, _ := w.siblings.ask(w.ctx, w.predecessor.node, question{askPosition, w.predecessor.assigned, w.uri.String()})
	if position, _ = binary.Uvarint(answer); position == 0 {
		return 0
	}
	for _, entry := range trail.entries[countUpTo(trail.entries, position):] {
		if trail.concerns(entry) {
			w.passStored(entry)
		}
	}
	return position
}

// passStored delivers the events of an entry that its topic still has.
func (w *worker) passStored(entry *trailEntry) {
	for from := entry.from; from <= entry.last && !w.retired && w.ctx.Err() == nil; {
		events, err := w.cluster.ReadEvents(w.ctx, entry.topic, from, protocol.BatchBytes)
		if t, _ := w.cluster.LocalView().Topic(entry.topic); err != nil || t.Created != entry.created || len(events) == 0 || events[0].Number != from {
			w.missed.lost += entry.last - from + 1
			return
		}
		for i := 0; i < len(events) && from <= entry.last && !w.retired; i, from = i+1, from+1 {
			if e, ok := entry.event(&events[i]); ok {
				w.pass(newRouted(e))
			} else {
				w.missed.lost++
			}
		}
	}
}
