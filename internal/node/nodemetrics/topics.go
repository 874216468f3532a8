package nodemetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// The metrics of durable topics that each node knows from the state.
var (
	topics      = desc("pyro_topics", "Durable topics.")
	topicBytes  = desc("pyro_topic_bytes", "Bytes that the events of a durable topic take on each node's disk.", "topic")
	topicEvents = desc("pyro_topic_events", "Events stored in a durable topic.", "topic")
	topicsFull  = desc("pyro_topics_full", "1 if all durable topics refuse events, because a disk is full and no quorum of other nodes stores them.")
)

func collectTopics(v *fsm.View, c chan<- prometheus.Metric) {
	var all []fsm.Topic
	for t := range v.Topics("") {
		all = append(all, t)
	}
	gauge(c, topics, float64(len(all)))
	tell := func(name string, bytes, events uint64) {
		gauge(c, topicBytes, float64(bytes), name)
		gauge(c, topicEvents, float64(events), name)
	}
	own, others := largest(all, func(t *fsm.Topic) rank { return rank{t.Name, t.Bytes >> 20, t.Created} })
	for _, t := range own {
		tell(t.Name, t.Bytes, t.Last+1-t.First)
	}
	if len(others) > 0 {
		var bytes, events uint64
		for _, t := range others {
			bytes, events = bytes+t.Bytes, events+t.Last+1-t.First
		}
		tell(other, bytes, events)
	}
	gauge(c, topicsFull, boolean(v.FullNode() != ""))
}
