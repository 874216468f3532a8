package nodemetrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/internal/node/backlog"
)

// The metrics of durable subscriptions.
var (
	pendingEvents = desc("pyro_subscription_pending_events", "On the leader: events that are due, and that a durable subscription has not acknowledged.", "subscription", "topic")
	waitingEvents = desc("pyro_subscription_waiting_events", "On the leader: jobs of a durable subscription that are not due yet, because they are delayed or wait for a retry.", "subscription", "topic")
	lagSeconds    = desc("pyro_subscription_lag_seconds", "On the leader: how long the oldest event that a durable subscription has not acknowledged has been due, 0 if there is none.", "subscription", "topic")
)

func collectLags(all []backlog.Lag, c chan<- prometheus.Metric) {
	tell := func(subscription, topic string, pending, waiting uint64, age time.Duration) {
		gauge(c, pendingEvents, float64(pending), subscription, topic)
		gauge(c, waitingEvents, float64(waiting), subscription, topic)
		gauge(c, lagSeconds, age.Seconds(), subscription, topic)
	}
	own, others := largest(all, func(l *backlog.Lag) rank { return rank{l.Topic, uint64(l.Age / time.Minute), l.Created} })
	for _, l := range own {
		tell(l.Subscription, l.Topic, l.Pending, l.Waiting, l.Age)
	}
	if len(others) > 0 {
		var pending, waiting uint64
		var age time.Duration
		for _, l := range others {
			pending += l.Pending
			waiting += l.Waiting
			age = max(age, l.Age)
		}
		tell(other, other, pending, waiting, age)
	}
}
