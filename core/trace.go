package core

import (
	"context"
	"log/slog"

	"github.com/pyro-cluster/pyro-cluster/core/internal/outgoing"
	"github.com/pyro-cluster/pyro-cluster/core/internal/trace"
)

// TraceContext is the place of a call in a distributed trace (W3C Trace Context,
// https://www.w3.org/TR/trace-context/), its headers traceparent and tracestate.  The zero value is
// none.
type TraceContext = trace.Context

// WithTraceContext returns a context whose calls carry t, to servers of any kind: in annotations
// PCTP and PCTS.  As the standard demands, a Parent that is no traceparent counts as none, and a
// State without a Parent, of more than 4 KiB or with other than ASCII characters is left out.  With
// the zero value calls carry none.
func WithTraceContext(ctx context.Context, t TraceContext) context.Context {
	ctx, out := outgoing.Extend(ctx)
	out.SetTrace(t)
	return ctx
}

// TraceContextFrom returns what calls with ctx carry: what [WithTraceContext] set, or in a method
// that of the call it serves; zero if there is none.
func TraceContextFrom(ctx context.Context) TraceContext {
	return trace.Of(outgoing.From(ctx).Annotations)
}

// traceID is for logs; the zero Attr, which they leave out, if there is none.
func (c *servedCall) traceID() slog.Attr {
	if id := trace.In(c.info.Annotations).TraceID(); id != "" {
		return slog.String("trace_id", id)
	}
	return slog.Attr{}
}

// NewLogHandler returns a handler that adds to each record of h the id of the call that it was
// logged in (the context has to be given to the logger) as "call_id", the correlation id that
// travels with the call and with those that its method makes.
func NewLogHandler(h slog.Handler) slog.Handler {
	return trace.NewLogHandler(h, func(ctx context.Context) (id [16]byte, ok bool) {
		if info := CallInfoFrom(ctx); info != nil {
			return info.CorrelationID, true
		}
		return id, false
	})
}
