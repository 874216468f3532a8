package node

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const (
	lagTimeout = time.Second      // for reading events at one scrape, all together
	lagError   = 10 * time.Second // by which the age of an event may be too high
)

// The metrics of durable subscriptions.
var (
	pendingEvents = desc("pyro_subscription_pending_events", "On the leader: events of its topic that a durable subscription has not acknowledged.", "subscription", "topic")
	lagSeconds    = desc("pyro_subscription_lag_seconds", "On the leader: age of the oldest event that a durable subscription has not acknowledged, 0 if there is none.", "subscription", "topic")
)

// lag is how far a durable subscription is behind its topic.
type lag struct {
	topic        fsm.Topic
	subscription string
	created      uint64
	pending      uint64        // events that were not acknowledged
	oldest       uint64        // number of the first of them
	age          time.Duration // of the oldest event; 0 if there is none
}

// lags finds out how old pending events are.  The state has the times of segments only, so some
// events have to be read.
type lags struct {
	// known are the times of the events that were the oldest ones at the last scrape.  For a
	// subscription that is stuck it is the same event each time.
	known atomic.Pointer[map[eventPlace]int64]
}

type eventPlace struct{ topic, number uint64 } // topic is [fsm.Topic].Created

// all returns how far all subscriptions are behind.  If there are too many events to read in a
// second, the ages of the others are too low, by as much as their segment covers.
func (l *lags) all(source Source, v *fsm.View) (all []lag) {
	for t := range v.Topics("") {
		for c := range t.Cursors() {
			pending, oldest := t.Pending(&c)
			all = append(all, lag{topic: t, subscription: c.Name, created: c.Created, pending: pending, oldest: oldest})
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), lagTimeout) // a collector gets no context
	defer cancel()
	known, next, now := l.known.Load(), map[eventPlace]int64{}, time.Now().UnixNano()
	for _, i := range rand.Perm(len(all)) { // so that all get their turn if the time is too short
		x := &all[i]
		if x.pending == 0 {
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
		x.age = time.Duration(max(now-at, 0))
	}
	l.known.Store(&next)
	return all
}

// publishedAt returns when an event was published, in nanoseconds since 1970.  If that cannot be
// read it returns a later time, and false.
func publishedAt(ctx context.Context, source Source, t *fsm.Topic, number uint64) (at int64, sure bool) {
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
	return time.Now().UnixNano(), false // cannot be: a pending event has a segment
}

func collectLags(all []lag, c chan<- prometheus.Metric) {
	tell := func(subscription, topic string, pending uint64, age time.Duration) {
		gauge(c, pendingEvents, float64(pending), subscription, topic)
		gauge(c, lagSeconds, age.Seconds(), subscription, topic)
	}
	own, others := largest(all, func(l *lag) rank { return rank{l.topic.Name, uint64(l.age / time.Minute), l.created} })
	for _, l := range own {
		tell(l.subscription, l.topic.Name, l.pending, l.age)
	}
	if len(others) > 0 {
		var pending uint64
		var age time.Duration
		for _, l := range others {
			pending, age = pending+l.pending, max(age, l.age)
		}
		tell(other, other, pending, age)
	}
}
