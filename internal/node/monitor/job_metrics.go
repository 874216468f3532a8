package monitor

import (
	"sync"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

const maxJobSeries = 1000 // limit on consumer groups that have series

var (
	jobLabels   = []string{"subscription", "topic"}
	failed      = prometheus.NewDesc("pyro_subscription_failed_attempts_total", "Failed delivery attempts of a durable subscription that this node has recorded. At most 1,000 subscriptions have series.", jobLabels, nil)
	deadLetters = prometheus.NewDesc("pyro_subscription_dead_letters_total", "Events of a durable subscription that this node has moved to the dead-letter topic.", jobLabels, nil)
)

// JobMetrics is a prometheus.Collector of the failures that one node has committed, by consumer group.
type JobMetrics struct {
	view func() *fsm.View

	mu     sync.Mutex // guards totals
	totals map[outcomes.Subject]outcomes.Counts
}

// NewJobMetrics returns the metrics of the consumer groups in a node's state.  view may return nil.
func NewJobMetrics(view func() *fsm.View) *JobMetrics {
	return &JobMetrics{view: view, totals: map[outcomes.Subject]outcomes.Counts{}}
}

// Count adds to the totals of a group.
func (m *JobMetrics) Count(group outcomes.Subject, c outcomes.Counts) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.totals) >= 2*maxJobSeries { // many of these groups were removed, or have no series
		m.totals = m.currentLocked()
	}
	m.totals[group] = m.totals[group].Plus(c)
}

// currentLocked returns the totals of the groups that have series.  Groups without failures are
// included with zeros, or Prometheus would miss the first dead letter.
func (m *JobMetrics) currentLocked() map[outcomes.Subject]outcomes.Counts {
	current := map[outcomes.Subject]outcomes.Counts{}
	v := m.view()
	if v == nil {
		return current
	}
	for t := range v.Topics("") {
		for c := range t.Cursors() {
			if len(current) == maxJobSeries {
				return current
			}
			if !topic.IsCluster(t.Name) && utf8.ValidString(t.Name) && utf8.ValidString(c.Name) {
				group := outcomes.Subject{Topic: t.Name, Subscription: c.Name}
				current[group] = m.totals[group]
			}
		}
	}
	return current
}

// Describe implements prometheus.Collector.
func (*JobMetrics) Describe(c chan<- *prometheus.Desc) {
	c <- failed
	c <- deadLetters
}

// Collect implements prometheus.Collector.
func (m *JobMetrics) Collect(c chan<- prometheus.Metric) {
	m.mu.Lock()
	current := m.currentLocked()
	m.mu.Unlock()
	for group, total := range current {
		for desc, count := range map[*prometheus.Desc]float64{failed: total.Raised, deadLetters: total.Dead} {
			c <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, count, group.Subscription, group.Topic)
		}
	}
}
