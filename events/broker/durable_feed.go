package broker

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

// feed tails the log, and routes new events of durable topics to this node's live subscribers.
type feed struct {
	*router
	begun atomic.Bool
	queue chan appendedRange
	known map[string]appendedRange // the latest range of each topic; only begin and follow use it
}

// appendedRange describes the events that a log entry added to a topic. The zero value signals that
// some entries were missed.
type appendedRange struct {
	topic                   string
	created, last, revision uint64
	publisher               protocol.PublisherID
}

// event converts a stored event of the range. It returns false if live subscribers cannot get it.
func (g appendedRange) event(stored *fsm.Event) (protocol.Event, bool) {
	if n := len(stored.Data); n == 0 || n > protocol.MaxEventBytes {
		return protocol.Event{}, false
	}
	return protocol.Event{Topic: g.topic, Time: time.Unix(0, stored.Time), Publisher: g.publisher, Sequence: stored.Number, Serializer: stored.Data[0], Payload: stored.Data[1:]}, true
}

func newFeed(r *router) *feed { return &feed{router: r, queue: make(chan appendedRange, 1024)} }

// begin is called after the callbacks are loaded, and before the node accepts other subscribers.
// Events that the topics have by then are not delivered: the node may only have replayed them.
func (f *feed) begin() {
	f.begun.Store(true)
	f.resync()
}

// add queues the changes of a log entry without blocking.
func (f *feed) add(changes []fsm.Change) {
	if !f.begun.Load() {
		return
	}
	for _, c := range changes {
		var g appendedRange
		switch c.Kind {
		case fsm.ChangeRestored:
		case fsm.ChangeTopic:
			view := f.cluster.LocalView() // it includes this log entry, and no later one
			t, _ := view.Topic(c.Name)
			if t.Settings == protocol.ObjectLog || topic.IsCluster(c.Name) { // internal logs have no live subscribers
				continue
			}
			g = appendedRange{c.Name, t.Created, t.Last, c.Revision, topicPublisher(view, t.Created)}
		default:
			continue
		}
		select {
		case f.queue <- g:
		default:
			f.overflow()
		}
	}
}

// overflow replaces the oldest queued range with the signal that entries were missed.
func (f *feed) overflow() {
	select {
	case <-f.queue:
	default:
	}
	select {
	case f.queue <- appendedRange{}:
	default:
	}
}

// follow delivers the queued ranges, once the broker has started.
func (f *feed) follow() {
	select {
	case <-f.started:
	case <-f.ctx.Done():
		return
	}
	for {
		select {
		case g := <-f.queue:
			if g.topic == "" {
				f.missed()
				continue
			}
			f.deliver(g)
		case <-f.ctx.Done():
			return
		}
	}
}

// resync skips to the current end of every topic.
func (f *feed) resync() {
	f.known = map[string]appendedRange{}
	for t := range f.cluster.LocalView().Topics("") {
		f.known[t.Name] = appendedRange{topic: t.Name, created: t.Created, last: t.Last}
	}
}

func (f *feed) missed() {
	f.resync()
	for topic := range f.known {
		f.miss(topic, loss{gap: "this node could not follow the log"})
	}
}

// miss reports a loss to the subscribers of a topic.
func (f *feed) miss(topic string, l loss) {
	f.router.mu.Lock()
	defer f.router.mu.Unlock()
	f.missTopicLocked(topic, l)
}

// deliver routes the new events of a topic, as long as it has subscribers here.
func (f *feed) deliver(g appendedRange) {
	from := uint64(1)
	if old := f.known[g.topic]; old.created == g.created {
		from = old.last + 1
	}
	switch {
	case g.created == 0:
		delete(f.known, g.topic)
		return
	case g.last < from:
		f.known[g.topic] = g
		return
	}
	f.known[g.topic] = g
	f.note(&trailEntry{g, from})
	for from <= g.last && f.hasSubscribers(g.topic) {
		events, err := f.cluster.ReadEvents(f.ctx, g.topic, from, protocol.BatchBytes)
		if err != nil || len(events) == 0 || events[0].Number != from {
			f.miss(g.topic, loss{gap: fmt.Sprintf("events of topic %s could not be read any more", quoted(g.topic))})
			return
		}
		f.route(g, events)
		from = events[len(events)-1].Number + 1
	}
}

// hasSubscribers reports whether this node delivers a topic to any live subscriber.
func (f *feed) hasSubscribers(topic string) (heard bool) {
	f.router.mu.Lock()
	defer f.router.mu.Unlock()
	f.streams.Match(topic, func(subscriber) { heard = true })
	f.assigned.Match(topic, func(s subscriber) {
		cb, ok := s.(*callback)
		heard = heard || (ok && cb.worker != nil)
	})
	return heard
}

// route passes events, up to the last one of g, to their subscribers in runs.
func (f *feed) route(g appendedRange, events []fsm.Event) {
	f.router.mu.Lock()
	defer f.router.mu.Unlock()
	var run eventRun
	end := func() {
		if e := run.end(); e != nil {
			e.revision = g.revision
			f.routeLocked(e, nil) // nobody waits for subscribers with the policy Block
		}
	}
	for i := range events {
		stored := &events[i]
		if stored.Number > g.last {
			break
		}
		e, ok := g.event(stored)
		if !ok {
			end()
			f.missTopicLocked(g.topic, loss{lost: 1})
			continue
		}
		if !run.takes(&e) {
			end()
		}
		run.add(e)
	}
	end()
}
