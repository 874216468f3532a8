package metrics

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// Failover observes group proxies: it is a [failover.Observer].  It is safe for concurrent use.
type Failover struct {
	calls    *prometheus.CounterVec
	duration *prometheus.HistogramVec
	events   [6]*prometheus.CounterVec // indexed by failover.Event

	groups bounded[string, *group]
}

var _ failover.Observer = (*Failover)(nil)

// NewFailover returns the observer for [failover.Options].  To observe the connections to the
// members too, put a [NewClient] into Options.Proxy.  It fails if opts is invalid, or reg has such
// an observer already.
func NewFailover(reg prometheus.Registerer, opts Options) (*Failover, error) {
	opts, err := opts.complete()
	if err != nil {
		return nil, err
	}
	labels := []string{"group"}
	vec := func(name, help string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	f := &Failover{
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "pyro_failover_calls_total",
			Help: "Calls to object groups, with all their attempts, by outcome: ok, exception, not_executed, unknown.",
		}, append(labels, "outcome")),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "pyro_failover_call_duration_seconds", Help: "Latency of calls to an object group, retries and backoff included.",
			Buckets: opts.Buckets,
		}, labels),
		events: [6]*prometheus.CounterVec{
			failover.EventAttempt:     vec("pyro_failover_attempts_total", "Attempts at members, first ones and retries."),
			failover.EventRetry:       vec("pyro_failover_retries_total", "Attempts after a call's first."),
			failover.EventHedge:       vec("pyro_failover_hedges_total", "Hedged calls: slow ones also sent to another member."),
			failover.EventBudgetEmpty: vec("pyro_failover_budget_exhausted_total", "Retries delayed by the retry budget."),
			failover.EventEjected:     vec("pyro_failover_ejections_total", "Members ejected after a failure."),
			failover.EventReturned:    vec("pyro_failover_returns_total", "Ejected members that answered a call again."),
		},
	}
	f.groups = bounded[string, *group]{limit: opts.MaxMethods, other: other, make: f.newGroup}
	all := []prometheus.Collector{f.calls, f.duration}
	for _, v := range f.events {
		all = append(all, v)
	}
	if err := register(reg, all...); err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}
	return f, nil
}

// Group implements failover.Observer.
func (f *Failover) Group(name string) failover.GroupObserver { return f.groups.get(label(name)) }

// group observes the proxies of one group.
type group struct {
	outcomes [4]prometheus.Counter
	duration prometheus.Observer
	events   [6]prometheus.Counter
}

func (f *Failover) newGroup(name string) *group {
	g := &group{duration: f.duration.WithLabelValues(name)}
	for i, outcome := range outcomes {
		g.outcomes[i] = f.calls.WithLabelValues(name, outcome)
	}
	for i, v := range f.events {
		g.events[i] = v.WithLabelValues(name)
	}
	return g
}

// ObserveCall implements core.CallObserver.
func (g *group) ObserveCall(o core.Observation) {
	g.outcomes[o.Outcome].Inc()
	g.duration.Observe(o.Took.Seconds())
}

// ObserveEvent implements failover.GroupObserver.
func (g *group) ObserveEvent(e failover.Event) { g.events[e].Inc() }
