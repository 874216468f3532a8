package broker

import (
	"encoding/binary"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// maxTrail is the number of log entries that a trail keeps at least.
const maxTrail = 4096

// trail is what a node remembers of a callback's events in durable topics. An owner whose disk hangs does
// not get these events, so the next one reads them from its own log. The router's lock guards it.
type trail struct {
	entries    []*trailEntry // the latest ones, oldest first
	position   uint64        // the revision up to which this node's latest worker answers for the events
	positionOf uint64        // the assignment of that worker
}

// trailEntry is the events of a range, from an offset on. It is immutable.
type trailEntry struct {
	appendedRange
	from uint64
}

func (t *trail) lastRevision() uint64 {
	if len(t.entries) == 0 {
		return 0
	}
	return t.entries[len(t.entries)-1].revision
}

// note adds an entry to the trails of its topic's callbacks, before its events are routed.
func (r *router) note(entry *trailEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.assigned.Match(entry.topic, func(s subscriber) {
		if cb, ok := s.(*callback); ok {
			if len(cb.entries) == 2*maxTrail {
				cb.entries = slices.Clone(cb.entries[maxTrail:])
			}
			cb.entries = append(cb.entries, entry)
		}
	})
}

// trailOf returns the entries of a callback's trail. Later ones do not change the result.
func (c *callbacks) trailOf(uri string) []*trailEntry {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	if cb := c.all[uri]; cb != nil {
		return cb.entries
	}
	return nil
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
func (w *worker) catchUp(entries []*trailEntry) (position uint64) {
	if w.predecessor.node == "" {
		return 0
	}
	answer, _ := w.siblings.ask(w.ctx, w.predecessor.node, question{askPosition, w.predecessor.assigned, w.uri.String()})
	if position, _ = binary.Uvarint(answer); position == 0 {
		return 0
	}
	for _, entry := range entries {
		if position < entry.revision && entry.revision <= w.fedAfter {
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
