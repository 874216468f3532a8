package nodemetrics

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
)

// NewReplicated registers the metrics of replicated objects.  stats, usually
// [conductor.Service.Stats], is called at each scrape.
func NewReplicated(reg prometheus.Registerer, stats func() conductor.Stats) error {
	if err := reg.Register(replicated(stats)); err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	return nil
}

type replicated func() conductor.Stats

var (
	objectCalls   = desc("pyro_replicated_calls_total", "Calls of this node's clients to replicated objects, by their kind: change or read.", "kind")
	objectAnswers = desc("pyro_replicated_different_answers_total", "Replies of replicas that differed from the first reply, counted by the leader.")
	objectRepairs = desc("pyro_replicated_repairs_total", "Resyncs of replicas whose state had diverged, counted by the leader.")
	objectMembers = desc("pyro_replicated_members", "On the leader: members of a replicated object, by state: in_step (in sync) or away (out of sync).", "object", "state")
	objectBehind  = desc("pyro_replicated_behind_calls", "On the leader: lag of a replicated object's slowest member, in calls.", "object")
)

// Describe implements prometheus.Collector.
func (replicated) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{objectCalls, objectAnswers, objectRepairs, objectMembers, objectBehind} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (f replicated) Collect(c chan<- prometheus.Metric) {
	s := f()
	total(c, objectCalls, s.Changes, "change")
	total(c, objectCalls, s.Reads, "read")
	total(c, objectAnswers, s.Different)
	total(c, objectRepairs, s.Repaired)
	tell := func(name string, objects ...*conductor.Status) {
		all, away, behind := 0, 0, 0
		for _, o := range objects {
			all, away = all+len(o.Members), away+countOutOfSync(o)
			for _, m := range o.Members {
				behind = max(behind, m.Behind)
			}
		}
		gauge(c, objectMembers, float64(all-away), name, "in_step")
		gauge(c, objectMembers, float64(away), name, "away")
		gauge(c, objectBehind, float64(behind), name)
	}
	own, others := largest(s.Objects, func(o *conductor.Status) rank { return rank{name: o.Object, size: uint64(countOutOfSync(o))} })
	for _, o := range own {
		tell(o.Object, o)
	}
	if len(others) > 0 {
		tell(other, others...)
	}
}

// countOutOfSync counts the members that are out of sync.
func countOutOfSync(o *conductor.Status) (n int) {
	for _, m := range o.Members {
		if !m.InStep {
			n++
		}
	}
	return n
}
