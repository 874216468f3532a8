package metrics

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// Options configure observers.  The zero value is useful.
type Options struct {
	// MaxMethods bounds the cardinality: it is the number of object and method pairs (of groups,
	// for [NewFailover]) that get their own series.  Further ones share the series labelled
	// "other".  Zero or less means 200.  A pair has about 22 series.
	MaxMethods int
	// Buckets are the upper bounds of the histograms of durations, in seconds.  Nil means 100 µs to
	// 10 s, in 16 steps.
	Buckets []float64
}

const defaultMaxMethods = 200

var defaultBuckets = []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}

// complete applies the defaults.  It also rejects invalid buckets, on which Prometheus would panic
// at the first call.
func (o Options) complete() (Options, error) {
	if o.MaxMethods <= 0 {
		o.MaxMethods = defaultMaxMethods
	}
	if o.Buckets == nil {
		o.Buckets = defaultBuckets
	}
	for i, b := range o.Buckets {
		if math.IsNaN(b) || (i > 0 && b <= o.Buckets[i-1]) {
			return o, fmt.Errorf("metrics: buckets %v: want rising numbers", o.Buckets)
		}
	}
	return o, nil
}

// maxHandles bounds the memory for methods that were never called, in a daemon with very many
// objects.
const maxHandles = 10_000

// Label values that stand for several names.
const (
	other     = "other"   // names beyond MaxMethods
	unknown   = "unknown" // a method, or an object, that the daemon does not have
	generated = "obj_*"   // ids that Pyro generated
)

// Calls observes calls and connections, of daemons or of proxies: it is a [core.Observer].  It is
// safe for concurrent use.
type Calls struct {
	calls    *prometheus.CounterVec
	duration *prometheus.HistogramVec
	sent     *prometheus.CounterVec
	received *prometheus.CounterVec
	conns    [7]prometheus.Counter // indexed by core.ConnEvent

	methods bounded[[2]string, *series]      // series of the methods that were called
	handles bounded[[2]string, *methodCalls] // observers of the methods that may be called
}

var _ core.Observer = (*Calls)(nil)

// NewServer returns the observer for [core.DaemonOptions].  It fails if opts is invalid, or reg has
// such an observer already.
func NewServer(reg prometheus.Registerer, opts Options) (*Calls, error) {
	return newCalls(reg, opts, side{
		name:   "server",
		calls:  "Calls that daemons answered, by outcome: ok, exception, not_executed (draining, or no such object).",
		took:   "Time from reading a request until its reply is ready.",
		sent:   "Bytes of replies.",
		got:    "Bytes of requests.",
		opened: "Connections of clients after a successful handshake.",
		failed: "Connections of clients that ended before or with a failed handshake.",
	})
}

// NewClient returns the observer for [core.ProxyOptions].  It fails if opts is invalid, or reg has
// such an observer already.
func NewClient(reg prometheus.Registerer, opts Options) (*Calls, error) {
	return newCalls(reg, opts, side{
		name:   "client",
		calls:  "Calls that proxies made, by outcome: ok, exception, not_executed, unknown (sent, but no reply).",
		took:   "Time from a call to its result, connecting included.",
		sent:   "Bytes of requests.",
		got:    "Bytes of replies.",
		opened: "Connections to servers after a successful handshake.",
		failed: "Connections to servers that failed in the dial or handshake.",
	})
}

// side is what differs between the metrics of servers and of clients.
type side struct{ name, calls, took, sent, got, opened, failed string }

func newCalls(reg prometheus.Registerer, opts Options, s side) (*Calls, error) {
	opts, err := opts.complete()
	if err != nil {
		return nil, err
	}
	labels := []string{"object", "method"}
	opened := counter("pyro_"+s.name+"_connections_opened_total", s.opened)
	closed := counter("pyro_"+s.name+"_connections_closed_total", "Those of pyro_"+s.name+"_connections_opened_total that have ended.")
	failed := counter("pyro_"+s.name+"_connections_failed_total", s.failed)
	refused := counter("pyro_"+s.name+"_connections_refused_total", "Connections of clients beyond the daemon's limit.")
	slowed := counter("pyro_"+s.name+"_connections_slowed_total", "Times that a per-client limit throttled a connection.")
	plain := counter("pyro_"+s.name+"_plain_connections_opened_total", "Those of pyro_"+s.name+"_connections_opened_total without TLS.")
	plainClosed := counter("pyro_"+s.name+"_plain_connections_closed_total", "Those of pyro_"+s.name+"_plain_connections_opened_total that have ended.")
	c := &Calls{
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "pyro_" + s.name + "_calls_total", Help: s.calls},
			append(labels, "outcome")),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "pyro_" + s.name + "_call_duration_seconds", Help: s.took, Buckets: opts.Buckets,
		}, labels),
		sent:     prometheus.NewCounterVec(prometheus.CounterOpts{Name: "pyro_" + s.name + "_sent_bytes_total", Help: s.sent}, labels),
		received: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "pyro_" + s.name + "_received_bytes_total", Help: s.got}, labels),
		conns: [7]prometheus.Counter{
			core.ConnOpened: opened, core.ConnClosed: closed, core.ConnFailed: failed, core.ConnRefused: refused,
			core.ConnPlainOpened: plain, core.ConnPlainClosed: plainClosed, core.ConnSlowed: slowed,
		},
	}
	others := [2]string{other, other}
	c.methods = bounded[[2]string, *series]{limit: opts.MaxMethods, other: others, make: c.newSeries}
	c.handles = bounded[[2]string, *methodCalls]{limit: maxHandles, other: others, make: func(key [2]string) *methodCalls {
		return &methodCalls{calls: c, key: key}
	}}
	all := []prometheus.Collector{c.calls, c.duration, c.sent, c.received, opened, closed, failed}
	if s.name == "server" { // a client refuses nobody, and knows whether it uses TLS
		all = append(all, refused, slowed, plain, plainClosed)
	}
	if err := register(reg, all...); err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}
	return c, nil
}

func counter(name, help string) prometheus.Counter {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

// register registers all collectors, or none if one fails.
func register(reg prometheus.Registerer, all ...prometheus.Collector) error {
	for i, c := range all {
		if err := reg.Register(c); err != nil {
			for _, done := range all[:i] {
				reg.Unregister(done)
			}
			return err
		}
	}
	return nil
}

// ObserveConn implements core.Observer.
func (c *Calls) ObserveConn(e core.ConnEvent) { c.conns[e].Inc() }

// Method implements core.Observer.  A method counts against MaxMethods from its first call.
func (c *Calls) Method(object, method string) core.CallObserver {
	switch {
	case object == "":
		object = unknown
	case isGenerated(object):
		object = generated
	}
	if method == "" {
		method = unknown
	}
	return c.handles.get([2]string{label(object), label(method)})
}

// isGenerated reports whether an object id was generated by Pyro, in Go or in Python.
func isGenerated(object string) bool {
	digits, ok := strings.CutPrefix(object, "obj_")
	return ok && len(digits) == 32 && strings.Trim(digits, "0123456789abcdef") == ""
}

// label makes a name valid as a label value, which must be UTF-8.
func label(name string) string { return strings.ToValidUTF8(name, "\uFFFD") }

// methodCalls observes the calls of one method.
type methodCalls struct {
	calls  *Calls
	key    [2]string              // object and method
	series atomic.Pointer[series] // nil before the first call
}

// ObserveCall implements core.CallObserver.
func (m *methodCalls) ObserveCall(o core.Observation) {
	s := m.series.Load()
	if s == nil {
		s = m.calls.methods.get(m.key)
		m.series.Store(s)
	}
	s.outcomes[o.Outcome].Inc()
	s.duration.Observe(o.Took.Seconds())
	s.sent.Add(float64(o.Sent))
	s.received.Add(float64(o.Received))
}

// outcomes are the values of the label outcome, by core.CallOutcome.
var outcomes = [4]string{
	core.CallOK: "ok", core.CallException: "exception", core.CallNotExecuted: "not_executed", core.CallUnknown: "unknown",
}

// series holds the metrics of one object and method.
type series struct {
	outcomes       [4]prometheus.Counter
	duration       prometheus.Observer
	sent, received prometheus.Counter
}

func (c *Calls) newSeries(key [2]string) *series {
	object, method := key[0], key[1]
	s := &series{
		duration: c.duration.WithLabelValues(object, method),
		sent:     c.sent.WithLabelValues(object, method),
		received: c.received.WithLabelValues(object, method),
	}
	for i, outcome := range outcomes { // create all series at zero, so that the first failure shows as an increase
		s.outcomes[i] = c.calls.WithLabelValues(object, method, outcome)
	}
	return s
}

// bounded is a lazily filled map with at most limit keys.  Further keys share the value of the key
// other.
type bounded[K comparable, V any] struct {
	limit int
	other K
	make  func(K) V

	mu     sync.Mutex // guards values
	values map[K]V
}

func (b *bounded[K, V]) get(key K) V {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.values == nil {
		b.values = make(map[K]V)
	}
	if _, known := b.values[key]; !known && len(b.values) >= b.limit {
		key = b.other
	}
	v, known := b.values[key]
	if !known {
		v = b.make(key)
		b.values[key] = v
	}
	return v
}
