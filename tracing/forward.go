package tracing

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// Forward wraps next, a [core.DaemonOptions].Forward, and creates two spans for each call: a server
// span for the incoming call, and below it a client span for the forwarded one.
//
// The messages of a multiplexing client are relayed without being parsed.  Its calls get no spans
// here, but their trace continues.
func (t *Tracer) Forward(next func(ctx context.Context, v *core.Visitor) (core.Forwarder, error)) func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) {
	return func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) {
		f, err := next(ctx, v)
		if err != nil {
			return nil, err
		}
		return &forwarder{f, t, v.Object}, nil
	}
}

type forwarder struct {
	core.Forwarder
	tracer *Tracer
	object string
}

// Forward implements core.Forwarder.
func (f *forwarder) Forward(ctx context.Context, r *core.Forwarded) error {
	if r.IsBound() { // fetching a stream's next item gets no span
		return f.Forwarder.Forward(ctx, r)
	}
	served, in := f.tracer.served(ctx, r.Method())
	sent, out := f.tracer.start(served, trace.SpanKindClient, f.object, r.Method())
	if err := annotate(r, out.context()); err != nil {
		return err
	}
	sent, receipt := withReceipt(sent)
	begun := time.Now()
	err := f.Forwarder.Forward(sent, r)
	out.failed(begun, receipt.Tries)
	if n := len(receipt.Tries); n > 0 {
		out.SetAttributes(server(receipt.Tries[n-1].Member)...)
	}
	if err == nil && r.Raised() {
		out.SetStatus(codes.Error, "the method raised an exception")
		in.SetStatus(codes.Error, "the method raised an exception")
	}
	out.answered(err)
	in.end(err)
	return err
}

// annotate makes the request a child of a span.
func annotate(r *core.Forwarded, t core.TraceContext) error {
	if t.Parent == "" {
		return nil
	}
	if t.State != "" {
		if err := r.Annotate("PCTS", []byte(t.State)); err != nil {
			return err
		}
	}
	return r.Annotate("PCTP", []byte(t.Parent))
}
