package tracing

import (
	"context"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// w3c reads and writes the headers that calls carry as annotations.  They are always W3C's,
// whatever the program uses for HTTP.
var w3c propagation.TraceContext

// The names of these headers.
const (
	traceParent = "traceparent"
	traceState  = "tracestate"
)

// withParent returns the context for a client span.  The parent is the span in ctx, or else the
// trace context from [core.WithTraceContext].
func withParent(ctx context.Context) context.Context {
	if trace.SpanContextFromContext(ctx).IsValid() {
		return ctx
	}
	return withCaller(ctx)
}

// withCaller returns a context for the span of a method.  Its parent is the trace context of the
// call.  A span that is already in ctx belongs to the code that serves the object, and is unrelated
// to the call.
func withCaller(ctx context.Context) context.Context {
	t := core.TraceContextFrom(ctx)
	return w3c.Extract(trace.ContextWithSpanContext(ctx, trace.SpanContext{}), propagation.MapCarrier{traceParent: t.Parent, traceState: t.State})
}

// outgoing returns a context whose calls are children of the span.
func (s span) outgoing(ctx context.Context) context.Context {
	if t := s.context(); t.Parent != "" {
		return core.WithTraceContext(ctx, t)
	}
	return ctx // a no-op provider leaves the caller's trace unchanged
}

// context returns the span's trace context, for sending with a call.
func (s span) context() core.TraceContext {
	headers := propagation.MapCarrier{}
	w3c.Inject(trace.ContextWithSpanContext(context.Background(), s.SpanContext()), headers)
	return core.TraceContext{Parent: headers[traceParent], State: headers[traceState]}
}
