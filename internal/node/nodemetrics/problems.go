package nodemetrics

import (
	"fmt"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// NewProblems registers the metric of the problems that a node has detected.  conditions is called
// at each scrape, must not block, and must bound their number.
func NewProblems(reg prometheus.Registerer, conditions func() []naming.Condition) error {
	if err := reg.Register(problems(conditions)); err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	return nil
}

type problems func() []naming.Condition

var problemCount = desc("pyro_problems", "Problems that this node has detected, as cluster status shows them.",
	"condition", "object", "topic", "subscription")

// Describe implements prometheus.Collector.
func (problems) Describe(c chan<- *prometheus.Desc) { c <- problemCount }

// Collect implements prometheus.Collector.
func (f problems) Collect(c chan<- prometheus.Metric) {
	counts := map[[4]string]int{}
	for _, k := range diagnosis.Kinds {
		counts[[4]string{k.Name}] = 0 // an explicit zero tells "no problems" from "no data"
	}
	for _, x := range f() {
		labels := [4]string{x.Kind, x.Object, x.Topic, x.Subscription}
		for i := range labels {
			labels[i] = strings.ToValidUTF8(labels[i], "\uFFFD")
		}
		counts[labels] += max(x.More, 1)
	}
	for labels, n := range counts {
		gauge(c, problemCount, float64(n), labels[:]...)
	}
}
