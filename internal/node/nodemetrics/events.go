package nodemetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/events/broker"
)

// Events are the metrics of a node's event broker.
type Events struct{ broker *broker.Broker }

// NewEvents registers the metrics of an event broker with reg.  Each node needs its own registry.
func NewEvents(reg prometheus.Registerer, b *broker.Broker) (*Events, error) {
	e := &Events{b}
	return e, reg.Register(e)
}

var (
	published = desc("pyro_events_published_total", "Events published at this node.")
	forwarded = desc("pyro_events_forwarded_total", "Events sent to other nodes, counted once for each of them.")
	delivered = desc("pyro_events_delivered_total", "Events delivered to this node's subscribers, by kind: stream or callback.", "subscriber")
	dropped   = desc("pyro_events_dropped_total", "Events dropped on the way to a subscriber or another node.", "reason")
	listening = desc("pyro_events_subscribers", "Subscribers that this node delivers to, by their kind: stream or callback.", "subscriber")
	queued    = desc("pyro_events_queued", "Events that wait in the queues of this node's subscribers.")
	again     = desc("pyro_events_redelivered_total", "Events redelivered for lack of an acknowledgement, counted by the leader.")
	dead      = desc("pyro_events_dead_total", "Events that this node has moved to a dead-letter topic.")
	unhandled = desc("pyro_events_lost_total", "Events that retention or a purge dropped before a durable subscription had handled them, counted by the leader.")
	refused   = desc("pyro_events_refused_total", "Calls of publishers that this node refused because durable topics were overloaded. Each retry counts.")
	admitting = desc("pyro_events_waiting_bytes", "Size of the durable events whose publishers wait at this node for admission to the log.")
	peers     = desc("pyro_events_peers", "Other nodes that this one exchanges events with.")
)

// Describe implements prometheus.Collector.
func (e *Events) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{published, forwarded, delivered, dropped, listening, queued, again, dead, unhandled, refused, admitting, peers} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (e *Events) Collect(c chan<- prometheus.Metric) {
	s := e.broker.Stats()
	total(c, published, s.Published)
	total(c, forwarded, s.Forwarded)
	total(c, delivered, s.DeliveredStreams, "stream")
	total(c, delivered, s.DeliveredCallbacks, "callback")
	for i, reason := range broker.DropReasons {
		total(c, dropped, s.Dropped[i], reason)
	}
	gauge(c, listening, float64(s.Streams), "stream")
	gauge(c, listening, float64(s.Callbacks), "callback")
	gauge(c, queued, float64(s.Queued))
	total(c, again, s.Redelivered)
	total(c, dead, s.Dead)
	total(c, unhandled, s.Lost)
	total(c, refused, s.Refused)
	gauge(c, admitting, float64(s.WaitingBytes))
	gauge(c, peers, float64(s.Peers))
}
