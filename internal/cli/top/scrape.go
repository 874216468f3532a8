package top

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// method is a method of an object.
type method struct{ object, name string }

// passedOn stands for the method of forwarded calls, which nodes count only by group.
const passedOn = "(passed on)"

// counts are the counters of a method, since the server's start or within an interval.
type counts struct {
	calls, failed  float64
	seconds        float64             // total duration of the calls
	sent, received float64             // bytes
	within         map[float64]float64 // cumulative histogram, keyed by upper bound in seconds
}

// scraped holds the metrics of one server.
type scraped struct {
	at             time.Time
	opened, closed float64 // connections of clients
	cpu, memory    float64 // seconds, bytes
	methods        map[method]*counts
}

// maxMetrics bounds the metrics of one server.
const maxMetrics = 64 << 20

// scrape reads the metrics of the server at an address, host:port or a URL.
func scrape(ctx context.Context, c *http.Client, address string) (*scraped, error) {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	if !strings.HasSuffix(address, "/metrics") {
		address = strings.TrimSuffix(address, "/") + "/metrics"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	metrics, err := fetch(c, r, address)
	if proxy := proxyOf(c, r); err != nil && proxy != nil {
		return nil, fmt.Errorf("through the HTTP proxy %s (no_proxy bypasses it): %w", proxy.Host, err)
	}
	return metrics, err
}

// proxyOf returns the HTTP proxy that a client uses for a request, or nil.
func proxyOf(c *http.Client, r *http.Request) *url.URL {
	transport, ok := c.Transport.(*http.Transport)
	if !ok || transport.Proxy == nil {
		return nil
	}
	proxy, _ := transport.Proxy(r) // the request itself reports an invalid proxy
	return proxy
}

// fetch sends a request for metrics.  address is used in errors.
func fetch(c *http.Client, r *http.Request, address string) (*scraped, error) {
	reply, err := c.Do(r)
	if e, ok := errors.AsType[*url.Error](err); ok {
		return nil, e.Err // the address is known already
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answered %s", address, reply.Status)
	}
	return parse(address, reply.Body)
}

// parse reads metrics in Prometheus's text format.  address is used in errors.
func parse(address string, text io.Reader) (*scraped, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(io.LimitReader(text, maxMetrics))
	if err != nil {
		return nil, fmt.Errorf("metrics of %s: %w", address, err)
	}
	return read(families), nil
}

// read extracts the metrics that top shows.
func read(families map[string]*dto.MetricFamily) *scraped {
	s := &scraped{at: time.Now(), methods: map[method]*counts{}}
	for name, add := range map[string]func(c *counts, m *dto.Metric){
		"calls_total": func(c *counts, m *dto.Metric) {
			c.calls += m.GetCounter().GetValue()
			if label(m, "outcome") != "ok" {
				c.failed += m.GetCounter().GetValue()
			}
		},
		"call_duration_seconds": func(c *counts, m *dto.Metric) { c.addDurations(m.GetHistogram()) },
		"sent_bytes_total":      func(c *counts, m *dto.Metric) { c.sent += m.GetCounter().GetValue() },
		"received_bytes_total":  func(c *counts, m *dto.Metric) { c.received += m.GetCounter().GetValue() },
	} {
		for _, m := range families["pyro_server_"+name].GetMetric() {
			if object := label(m, "object"); object != "unknown" { // the label of calls to missing objects, and of forwarded ones
				add(s.of(method{object, label(m, "method")}), m)
			}
		}
		for _, m := range families["pyro_failover_"+name].GetMetric() {
			add(s.of(method{label(m, "group"), passedOn}), m)
		}
	}
	s.opened, s.closed = value(families, "pyro_server_connections_opened_total"), value(families, "pyro_server_connections_closed_total")
	s.cpu, s.memory = value(families, "process_cpu_seconds_total"), value(families, "process_resident_memory_bytes")
	return s
}

func (s *scraped) of(m method) *counts {
	c := s.methods[m]
	if c == nil {
		c = &counts{within: map[float64]float64{}}
		s.methods[m] = c
	}
	return c
}

func (c *counts) addDurations(h *dto.Histogram) {
	c.seconds += h.GetSampleSum()
	for _, b := range h.GetBucket() {
		c.within[b.GetUpperBound()] += float64(b.GetCumulativeCount())
	}
	if n := h.GetBucket(); len(n) == 0 || !math.IsInf(n[len(n)-1].GetUpperBound(), 1) {
		c.within[math.Inf(1)] += float64(h.GetSampleCount())
	}
}

func label(m *dto.Metric, name string) string {
	for _, l := range m.GetLabel() {
		if l.GetName() == name {
			return l.GetValue()
		}
	}
	return ""
}

// value returns the value of a metric without labels, or 0 if it is missing.
func value(families map[string]*dto.MetricFamily, name string) float64 {
	if all := families[name].GetMetric(); len(all) > 0 {
		return all[0].GetCounter().GetValue() + all[0].GetGauge().GetValue()
	}
	return 0
}
