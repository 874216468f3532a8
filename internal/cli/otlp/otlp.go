// Package otlp exports the program's spans to an OpenTelemetry collector, by OTLP over HTTP.
//
// It reads OpenTelemetry's standard variables.  --otlp takes precedence over their endpoint and over
// OTEL_TRACES_EXPORTER, but OTEL_SDK_DISABLED turns tracing off even then.
package otlp

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/tracing"
)

// Options configure [Start].
type Options struct {
	Endpoint  string            // collector's host:port or URL; empty disables tracing
	Variables map[string]string // the program's environment
	Version   string            // version of the program
	Report    func(error)       // receives the reason when spans are lost
}

// Traces exports the spans of a program.  A nil *Traces is valid, and creates none.
type Traces struct {
	client    otlptrace.Client
	transport *transport
	exporter  *exporter
	provider  *sdk.TracerProvider
	tracer    *tracing.Tracer
}

// exporter reports errors itself, because the SDK's error handler is process-wide.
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

// reportTo replaces the receiver of errors.
func (e *exporter) reportTo(report func(error)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.report = report
}

// Start exports spans until Stop is called.  It does not connect: an unreachable collector loses spans,
// and blocks nothing.
//
// It honors OpenTelemetry's variables, except those that choose the collector.
func Start(ctx context.Context, opts Options) (*Traces, error) {
	if opts.Endpoint == "" || variables(opts.Variables).isDisabled() {
		return nil, nil
	}
	collector, err := endpointURL(opts.Endpoint)
	if err != nil {
		return nil, err
	}
	return start(ctx, collector, opts)
}

// StartWithVariables is [Start], except that without an Endpoint the variables choose the collector.
func StartWithVariables(ctx context.Context, opts Options) (*Traces, error) {
	v := variables(opts.Variables)
	if opts.Endpoint != "" || v.isDisabled() {
		return Start(ctx, opts)
	}
	collector, err := v.collectorURL()
	if collector == nil {
		return nil, err
	}
	return start(ctx, collector, opts)
}

func start(ctx context.Context, collector *url.URL, opts Options) (*Traces, error) {
	client, transport, err := newClient(collector, opts.Variables)
	if err != nil {
		return nil, err
	}
	encoder, err := otlptrace.New(ctx, client)
	if err != nil {
		return nil, err
	}
	about, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithHost(),
		resource.WithAttributes(semconv.ServiceName("pyro-cluster"), semconv.ServiceVersion(opts.Version)), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	e := &exporter{SpanExporter: encoder, report: opts.Report}
	q := newQueue(e, opts.Variables["OTEL_BSP_MAX_QUEUE_SIZE"])
	p := sdk.NewTracerProvider(sdk.WithSpanProcessor(q), sdk.WithResource(about))
	return &Traces{client, transport, e, p, tracing.New(p)}, nil
}

// LogTo reports lost spans to log from now on, and returns t.
func (t *Traces) LogTo(log *slog.Logger) *Traces {
	if t != nil {
		t.exporter.reportTo(func(err error) { log.Warn("spans were lost", "error", err) })
	}
	return t
}

// flushTimeout bounds the export of the last spans.
const flushTimeout = 3 * time.Second

// Stop flushes the last spans.  No errors are reported afterwards.
func (t *Traces) Stop() {
	if t == nil {
		return
	}
	defer t.transport.closeIdle()
	// The SDK gives the last upload a context of its own, so it would continue after Stop has given up.
	defer t.client.Stop(context.Background())
	defer t.exporter.reportTo(func(error) {})
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil {
		if why := t.transport.failed.Load(); why != nil && ctx.Err() != nil {
			err = *why // the SDK's error says only that the deadline has passed
		}
		t.exporter.tell(err)
	}
	t.exporter.tell(t.exporter.queue.takeLoss())
}

// Call returns the [core.ProxyOptions].Intercept that traces calls.  Calls outside a command's trace,
// such as long polls, get no span.
func (t *Traces) Call() func(ctx context.Context, to python.URI, method string, run func(ctx context.Context) error) error {
	if t == nil {
		return nil
	}
	return t.tracer.Joining().Call
}

// Group is like Call, for group proxies.
func (t *Traces) Group() func(ctx context.Context, group, method string, run func(ctx context.Context) error) error {
	if t == nil {
		return nil
	}
	return t.tracer.Joining().Group
}

// Serve returns the expose.Options.Intercept that traces the methods of an object.
func (t *Traces) Serve() Intercept {
	if t == nil {
		return nil
	}
	return t.tracer.Serve
}

// Intercept is the type of expose.Options.Intercept.
type Intercept = func(ctx context.Context, member string, run func(ctx context.Context) error) error

// untraced are the commands that get no span of their own: servers, where each served call is a
// trace, and load tests, whose calls would form one trace with millions of spans.
var untraced = []string{"server", "dev", "keeper", "loadtest serve", "loadtest run", "loadtest capacity"}

// Command runs a command, such as "pyro-cluster ns list", in a span of its own.  If TRACEPARENT is
// set, the command's calls join that trace, even if t is nil.
func (t *Traces) Command(ctx context.Context, path string, variables map[string]string, run func(ctx context.Context) error) error {
	if _, command, _ := strings.Cut(path, " "); slices.Contains(untraced, command) {
		return run(ctx)
	}
	if parent := variables["TRACEPARENT"]; parent != "" {
		ctx = core.WithTraceContext(ctx, core.TraceContext{Parent: parent, State: variables["TRACESTATE"]})
	}
	if t == nil {
		return run(ctx)
	}
	return t.tracer.Run(ctx, path, run)
}

// Provider returns the source of t's tracers, or nil if t is nil.
func (t *Traces) Provider() trace.TracerProvider {
	if t == nil {
		return nil
	}
	return t.provider
}
