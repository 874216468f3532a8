// Package backlog computes the consumer lag of durable subscriptions.
package backlog

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

const (
	lagTimeout = time.Second      // time limit for reading events in one call of All
	lagError   = 10 * time.Second // tolerated overestimate of an event's age
)

// Reader reads the events of durable topics; *cluster.Node is one.
type Reader interface {
	ReadEvents(ctx context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error)
}

// Lag is how far a durable subscription is behind its topic.
type Lag struct {
	Topic, Subscription string
	Created             uint64        // revision of the subscription
	Pending             uint64        // number of unacknowledged events that are due
	Age                 time.Duration // how long the oldest pending event has been due; 0 if there is none
	Waiting             uint64        // number of events that are delayed, or wait for a retry

	topic  fsm.Topic
	oldest uint64 // offset of the oldest pending event that was due when it was published, or 0
}

// Ages computes the age of pending events.  The state has timestamps only for segments, so some
// events must be read.  The zero value is ready, and safe for concurrent use.
type Ages struct {
	// InProgress, if not nil, returns the offsets of events that do not count as pending.
	InProgress func(topic, subscription string) []uint64

	// known caches the publish times of the oldest pending events from the last call of All.  A
	// stuck subscription has the same oldest event each time.
	known atomic.Pointer[map[eventPlace]int64]
}

type eventPlace struct{ topic, number uint64 } // topic is [fsm.Topic].Created

// All returns the lag of all subscriptions.  If not all events can be read within a second, the
// remaining ages are underestimated by up to the time span of their segment.
func (l *Ages) All(ctx context.Context, source Reader, v *fsm.View) (all []Lag) {
	now := time.Now().UnixNano()
	for t := range v.Topics("") {
		if topic.IsCluster(t.Name) { // the cursor of such a topic is not a subscription
			continue
		}
		for c := range t.Cursors() {
			var inProgress []uint64
			if l.InProgress != nil {
				inProgress = slices.Sorted(slices.Values(l.InProgress(t.Name, c.Name)))
			}
			b := t.Backlog(&c, max(now, v.Time()), inProgress)
			lag := Lag{Topic: t.Name, Subscription: c.Name, Created: c.Created, Pending: b.Ready, Waiting: b.Waiting, topic: t, oldest: b.Oldest}
			if b.DueSince != 0 {
				lag.Age = time.Duration(max(now-b.DueSince, 0))
			}
			all = append(all, lag)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	known, next := l.known.Load(), map[eventPlace]int64{}
	for _, i := range rand.Perm(len(all)) { // random order, so that the timeout does not always hit the same ones
		x := &all[i]
		if x.oldest == 0 {
			continue
		}
		place := eventPlace{x.topic.Created, x.oldest}
		at, ok := next[place]
		if !ok && known != nil {
			at, ok = (*known)[place]
		}
		if !ok {
			at, ok = publishedAt(ctx, source, &x.topic, x.oldest)
		}
		if ok {
			next[place] = at
		}
		x.Age = max(x.Age, time.Duration(now-at))
	}
	l.known.Store(&next)
	return all
}

// publishedAt returns when an event was published, in nanoseconds since 1970.  If that cannot be
// read it returns a later time, and false.
func publishedAt(ctx context.Context, source Reader, t *fsm.Topic, number uint64) (at int64, sure bool) {
	for s := range t.Segments(number) {
		switch {
		case number == s.Last:
			return s.Ended, true
		case number == s.First, time.Duration(s.Ended-s.Begun) <= lagError:
			return s.Begun, true
		case ctx.Err() == nil:
			events, err := source.ReadEvents(ctx, t.Name, number, 1)
			if err == nil && len(events) > 0 && events[0].Number == number {
				return events[0].Time, true
			}
		}
		return s.Ended, false
	}
	return time.Now().UnixNano(), false // unreachable: a pending event has a segment
}
