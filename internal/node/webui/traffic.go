package webui

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/internal/node/longpoll"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Traffic is a second registry with only the call metrics, so that the web UI can gather them cheaply
// every second.  The collectors are shared, so each call is counted once.
type Traffic struct{ own *prometheus.Registry }

// NewTraffic returns an empty Traffic.
func NewTraffic() *Traffic { return &Traffic{prometheus.NewRegistry()} }

// And returns a Registerer that registers with both reg and t.
func (t *Traffic) And(reg prometheus.Registerer) prometheus.Registerer { return both{reg, t.own} }

type both [2]prometheus.Registerer

// Register implements prometheus.Registerer.
func (b both) Register(c prometheus.Collector) error {
	if err := b[0].Register(c); err != nil {
		return err
	}
	if err := b[1].Register(c); err != nil {
		b[0].Unregister(c)
		return err
	}
	return nil
}

// MustRegister implements prometheus.Registerer.
func (b both) MustRegister(all ...prometheus.Collector) {
	for _, c := range all {
		if err := b.Register(c); err != nil {
			panic(err)
		}
	}
}

// Unregister implements prometheus.Registerer.
func (b both) Unregister(c prometheus.Collector) bool {
	first, second := b[0].Unregister(c), b[1].Unregister(c)
	return first && second
}

// total reads the metrics.
func (t *Traffic) total() console.Traffic {
	var total console.Traffic
	families, err := t.own.Gather()
	if err != nil && !errors.As(err, new(prometheus.MultiError)) {
		return total
	}
	methods := map[[2]string]*console.MethodCalls{}
	method := func(m *dto.Metric) *console.MethodCalls {
		key := [2]string{label(m, "object"), label(m, "method")}
		if methods[key] == nil {
			methods[key] = &console.MethodCalls{Object: key[0], Method: key[1]}
		}
		return methods[key]
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if isUpkeep(label(m, "object"), label(m, "method")) {
				continue
			}
			switch f.GetName() {
			case "pyro_server_calls_total":
				count(&total.Answered, m)
				if isFailure(m) {
					method(m).Failed += uint64(m.GetCounter().GetValue())
				}
			case "pyro_server_call_duration_seconds":
				x := method(m)
				if !longpoll.Is(x.Object, x.Method) {
					spread(&total.Answered, m.GetHistogram())
				}
				x.Count += m.GetHistogram().GetSampleCount()
				x.Time += time.Duration(m.GetHistogram().GetSampleSum() * 1e9)
			case "pyro_failover_calls_total":
				count(&total.Passed, m)
			case "pyro_failover_call_duration_seconds":
				spread(&total.Passed, m.GetHistogram())
			case "pyro_server_connections_opened_total":
				total.Connections += int(m.GetCounter().GetValue())
			case "pyro_server_connections_closed_total":
				total.Connections -= int(m.GetCounter().GetValue())
			}
		}
	}
	for _, m := range methods {
		total.Methods = append(total.Methods, *m)
	}
	return total
}

// upkeep has the methods that clients and servers call in the background, whether or not a program
// does anything.  In a small cluster they would hide the calls of the programs.
var upkeep = map[string][]string{
	naming.ObjectID: {"members_after", "renew", "missing_members", "report"},
	naming.AdminID:  {"report_stats", "call_rules", "nodes", "health", "metrics"},
}

func isUpkeep(object, method string) bool { return slices.Contains(upkeep[object], method) }

func label(m *dto.Metric, name string) string {
	i := slices.IndexFunc(m.GetLabel(), func(l *dto.LabelPair) bool { return l.GetName() == name })
	if i < 0 {
		return ""
	}
	return m.GetLabel()[i].GetValue()
}

// isFailure reports whether a counter counts calls that got no reply.
func isFailure(m *dto.Metric) bool {
	outcome := label(m, "outcome")
	return strings.HasPrefix(outcome, "not_") || outcome == "unknown"
}

func count(c *console.Calls, m *dto.Metric) {
	n := uint64(m.GetCounter().GetValue())
	c.Count += n
	if isFailure(m) {
		c.Failed += n
	}
}

// spread adds a cumulative histogram to c's non-cumulative buckets.
func spread(c *console.Calls, h *dto.Histogram) {
	before := uint64(0)
	for i, b := range h.GetBucket() {
		if i < len(console.Bounds) {
			c.Took[i] += b.GetCumulativeCount() - before
			before = b.GetCumulativeCount()
		}
	}
	c.Took[len(console.Bounds)] += h.GetSampleCount() - before
}
