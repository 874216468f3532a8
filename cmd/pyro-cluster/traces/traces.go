// Package traces sends the spans of the program's calls to an OpenTelemetry collector, for the flag
// --otlp.
package traces

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/tracing"
)

// Options say where spans go.
type Options struct {
	Endpoint  string            // of the collector: host:port or a URL; empty means that there are no spans
	Variables map[string]string // the program's environment
	Version   string            // of the program
	Report    func(error)       // is told why spans were lost
}

// Traces are the spans of a program.  Nil is a program without any; all methods do nothing then.
type Traces struct {
	client   *client
	exporter *exporter
	provider *sdk.TracerProvider
	tracer   *tracing.Tracer
}

// exporter reports errors itself.  The SDK would give them to a function that belongs to the whole
// process.
type exporter struct {
	sdk.SpanExporter
	queue *queue

	mu     sync.Mutex // guards report, and is held while it runs
	report func(error)
}

// ExportSpans implements sdk.SpanExporter.
func (e *exporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	e.queue.waiting.Add(-int64(len(spans)))
	e.tell(e.SpanExporter.ExportSpans(ctx, spans))
	e.tell(e.queue.takeLoss())
	return nil
}

// tell reports err, unless it is nil.
func (e *exporter) tell(err error) {
	if err == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.report(err)
}

// tellTo has further errors reported to somebody else.
func (e *exporter) tellTo(report func(error)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.report = report
}

// Start returns what sends spans until Stop.  It connects to nobody: a collector that is away loses
// spans, and stops nothing.
//
// OpenTelemetry's variables count: OTEL_SERVICE_NAME, OTEL_RESOURCE_ATTRIBUTES,
// OTEL_TRACES_SAMPLER, OTEL_BSP_..., and OTEL_EXPORTER_OTLP_HEADERS.
func Start(ctx context.Context, opts Options) (*Traces, error) {
	if opts.Endpoint == "" {
		return nil, nil
	}
	c, err := newClient(opts.Endpoint, cmp.Or(opts.Variables["OTEL_EXPORTER_OTLP_TRACES_HEADERS"], opts.Variables["OTEL_EXPORTER_OTLP_HEADERS"]))
	if err != nil {
		return nil, err
	}
	otlp, err := otlptrace.New(ctx, c)
	if err != nil {
		return nil, err
	}
	about, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithHost(),
		resource.WithAttributes(semconv.ServiceName("pyro-cluster"), semconv.ServiceVersion(opts.Version)), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	e := &exporter{SpanExporter: otlp, report: opts.Report}
	q := newQueue(e, opts.Variables["OTEL_BSP_MAX_QUEUE_SIZE"])
	p := sdk.NewTracerProvider(sdk.WithSpanProcessor(q), sdk.WithResource(about))
	return &Traces{c, e, p, tracing.New(p)}, nil
}

// LogTo has spans that were lost reported to log, and returns t.
func (t *Traces) LogTo(log *slog.Logger) *Traces {
	if t != nil {
		t.exporter.tellTo(func(err error) { log.Warn("spans were lost", "error", err) })
	}
	return t
}

// goodbye is how long the last spans may take.
const goodbye = 3 * time.Second

// Stop sends the last spans.  Afterwards nothing is reported any more.
func (t *Traces) Stop() {
	if t == nil {
		return
	}
	defer t.client.quit()
	defer t.exporter.tellTo(func(error) {})
	ctx, cancel := context.WithTimeout(context.Background(), goodbye)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil {
		if why := t.client.failed.Load(); why != nil && ctx.Err() != nil {
			err = *why // the SDK says only that the time is over
		}
		t.exporter.tell(err)
	}
	t.exporter.tell(t.exporter.queue.takeLoss())
}

// untraced are commands that make no span of what they do: those that serve others, whose calls are
// traces of their own, and load tests, whose calls would be one trace of millions.
var untraced = []string{"server", "dev", "keeper", "loadtest serve", "loadtest run"}

// Command runs a command in a span of its own.  If TRACEPARENT is set, the span belongs to that
// trace, as do the calls of a command without --otlp.
func (t *Traces) Command(cmd *cobra.Command, variables map[string]string, run func() error) error {
	if path := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" "); slices.Contains(untraced, path) {
		return run()
	}
	if parent := variables["TRACEPARENT"]; parent != "" {
		cmd.SetContext(core.WithTraceContext(cmd.Context(), core.TraceContext{Parent: parent, State: variables["TRACESTATE"]}))
	}
	if t == nil {
		return run()
	}
	return t.tracer.Run(cmd.Context(), cmd.CommandPath(), func(ctx context.Context) error {
		cmd.SetContext(ctx)
		return run()
	})
}

// Call makes spans of calls; it is for [core.ProxyOptions].Intercept.  Calls that belong to no
// command, such as questions for changes, have none.
func (t *Traces) Call() func(ctx context.Context, to python.URI, method string, run func(ctx context.Context) error) error {
	if t == nil {
		return nil
	}
	return t.tracer.Joining().Call
}

// Group is the same for groups.
func (t *Traces) Group() func(ctx context.Context, group, method string, run func(ctx context.Context) error) error {
	if t == nil {
		return nil
	}
	return t.tracer.Joining().Group
}

// Serve makes spans of the methods of an object, for Intercept of expose.Options.
func (t *Traces) Serve() Intercept {
	if t == nil {
		return nil
	}
	return t.tracer.Serve
}

// Intercept is what expose.Options has.
type Intercept = func(ctx context.Context, member string, run func(ctx context.Context) error) error

// Node makes the spans of one node, whose clients reach it at host and port.
type Node struct{ all, joining *tracing.Tracer }

// Node returns the spans of a node; nil if there are none.
func (t *Traces) Node(host string, port int) *Node {
	if t == nil {
		return nil
	}
	own := t.tracer.With(semconv.ServerAddress(host), semconv.ServerPort(port))
	return &Node{own, own.Joining()}
}

// waiting are the methods of the name server that answer when something has changed.  Clients ask
// again at once, so most of their calls say nothing.
var waiting = []string{"changes", "members_after", "lock", "renew"}

// Serve makes spans of what is done by one of the node's own objects.  Of the name server's
// operations all have one, apart from those that wait.  Other objects are called by other nodes
// most of the time.
func (n *Node) Serve(object string) Intercept {
	if n == nil {
		return nil
	}
	return func(ctx context.Context, member string, run func(ctx context.Context) error) error {
		if object != naming.ObjectID || slices.Contains(waiting, member) {
			return n.joining.Serve(ctx, member, run)
		}
		return n.all.Serve(ctx, member, run)
	}
}

// Forwarding is how a daemon finds who passes on a client's calls.
type Forwarding = func(ctx context.Context, v *core.Visitor) (core.Forwarder, error)

// Forward makes spans of calls that the node passes on.
func (n *Node) Forward(next Forwarding) Forwarding {
	if n == nil || next == nil {
		return next
	}
	return n.all.Forward(next)
}
