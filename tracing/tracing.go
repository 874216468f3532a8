package tracing

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// Tracer creates spans for calls.  Its methods are safe for concurrent use.
type Tracer struct {
	tracer trace.Tracer
	joins  bool                 // never start a new trace
	more   []attribute.KeyValue // extra attributes of server spans
}

// New returns a tracer whose spans go to p.
func New(p trace.TracerProvider) *Tracer {
	return &Tracer{tracer: p.Tracer("github.com/pyro-cluster/pyro-cluster/tracing", trace.WithSchemaURL(semconv.SchemaURL))}
}

// Joining returns a tracer that creates spans only for calls that already belong to a trace.  It is
// for background traffic, such as long polls.
func (t *Tracer) Joining() *Tracer { return &Tracer{t.tracer, true, t.more} }

// With returns a tracer that adds attributes to the spans of [Tracer.Serve] and [Tracer.Forward],
// such as the address of one of several daemons.
func (t *Tracer) With(attributes ...attribute.KeyValue) *Tracer {
	return &Tracer{t.tracer, t.joins, append(slices.Clip(t.more), attributes...)}
}

// Run runs a function in a span of its own, so that its calls form one trace.
func (t *Tracer) Run(ctx context.Context, name string, run func(ctx context.Context) error) error {
	ctx, s := t.tracer.Start(withParent(ctx), name)
	err := run(span{s}.outgoing(ctx))
	span{s}.end(err)
	return err
}

// Call creates a span for a call to one server.  It is for [core.ProxyOptions].Intercept.
func (t *Tracer) Call(ctx context.Context, to python.URI, method string, run func(ctx context.Context) error) error {
	ctx, s := t.start(withParent(ctx), trace.SpanKindClient, to.Object, method, server(to)...)
	err := run(s.outgoing(ctx))
	s.answered(err)
	return err
}

// Group creates a span for a call to an object group.  It is for [failover.Options].Intercept.
// Failed attempts become span events.  With [Tracer.Call] as the Intercept of Options.Proxy, each
// attempt that was sent becomes a child span.
func (t *Tracer) Group(ctx context.Context, group, method string, run func(ctx context.Context) error) error {
	ctx, s := t.start(withParent(ctx), trace.SpanKindInternal, group, method)
	ctx, receipt := withReceipt(ctx)
	begun := time.Now()
	err := run(s.outgoing(ctx))
	s.failed(begun, receipt.Tries)
	s.answered(err)
	return err
}

// Serve creates a server span for a method.  It is for expose.Options.Intercept, and works for
// Python callers too.
func (t *Tracer) Serve(ctx context.Context, member string, run func(ctx context.Context) error) error {
	ctx, s := t.served(ctx, member)
	returned := false
	defer func() {
		if !returned { // the method panicked; the daemon turns that into an exception
			s.SetStatus(codes.Error, "panic")
			s.End()
		}
	}()
	err := run(s.outgoing(ctx))
	returned = true
	s.end(err)
	return err
}

// served starts the span of an incoming call.
func (t *Tracer) served(ctx context.Context, method string) (context.Context, span) {
	object, attributes := "", t.more
	if info := core.CallInfoFrom(ctx); info != nil {
		object, attributes = info.Object, append(slices.Clip(t.more), peer(info.Peer)...)
	}
	return t.start(withCaller(ctx), trace.SpanKindServer, object, method, attributes...)
}

// span is a span of a call.
type span struct{ trace.Span }

// start begins a child of the span in ctx.
func (t *Tracer) start(ctx context.Context, kind trace.SpanKind, object, method string, attributes ...attribute.KeyValue) (context.Context, span) {
	if t.joins && !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx, span{trace.SpanFromContext(context.Background())}
	}
	name := operation(object, method)
	ctx, s := t.tracer.Start(ctx, name, trace.WithSpanKind(kind),
		trace.WithAttributes(system, semconv.RPCMethod(name)), trace.WithAttributes(attributes...))
	return ctx, span{s}
}

var system = semconv.RPCSystemNameKey.String("pyro")

// operation returns the span name for a method.  To keep cardinality low, it folds all ids that
// Pyro generated ("obj_" and 32 digits) into one.
func operation(object, method string) string {
	if digits, ok := strings.CutPrefix(object, "obj_"); ok && len(digits) == 32 && strings.Trim(digits, "0123456789abcdef") == "" {
		object = "obj_*"
	}
	return strings.ToValidUTF8(object+"/"+method, "\uFFFD")
}

// server returns the attributes of a server's address.
func server(uri python.URI) []attribute.KeyValue {
	switch {
	case uri.Socket != "":
		return []attribute.KeyValue{semconv.ServerAddress(uri.Socket)}
	case uri.Host != "":
		return []attribute.KeyValue{semconv.ServerAddress(uri.Host), semconv.ServerPort(uri.Port)}
	}
	return nil
}

// peer returns the attributes of a client's address.
func peer(addr net.Addr) []attribute.KeyValue {
	if tcp, ok := addr.(*net.TCPAddr); ok {
		return []attribute.KeyValue{semconv.ClientAddress(tcp.IP.String()), semconv.ClientPort(tcp.Port)}
	}
	return nil
}

// withReceipt returns a context with a receipt.  It reuses the receipt that ctx already has, if
// any.
func withReceipt(ctx context.Context) (context.Context, *failover.Receipt) {
	if r := failover.ReceiptFrom(ctx); r != nil {
		return ctx, r
	}
	r := new(failover.Receipt)
	return failover.WithReceipt(ctx, r), r
}

// failed adds an event for each failed attempt of a call that started at begun.
func (s span) failed(begun time.Time, tries []failover.Try) {
	for _, t := range tries {
		if t.Err == nil || !s.IsRecording() {
			continue
		}
		s.AddEvent("attempt failed", trace.WithTimestamp(begun.Add(t.After+t.Took)), trace.WithAttributes(
			append(server(t.Member), semconv.RPCStatusCode(t.Outcome.String()), errorType(t.Err), semconv.ExceptionMessage(text(t.Err)))...))
	}
}

// answered ends a client span, with the call's outcome as its status code.
func (s span) answered(err error) {
	s.SetAttributes(semconv.RPCStatusCode(core.OutcomeOf(err).String()))
	s.end(err)
}

// end ends the span of a call with that error.
func (s span) end(err error) {
	if err != nil {
		s.SetAttributes(errorType(err))
		if !errors.Is(err, context.Canceled) { // a hedged attempt has won, or the caller has given up
			s.SetStatus(codes.Error, text(err))
		}
	}
	s.End()
}

// errorType is the class of an exception, or the type of another error.
func errorType(err error) attribute.KeyValue {
	if e, ok := errors.AsType[*python.Exception](err); ok {
		return semconv.ErrorTypeKey.String(strings.ToValidUTF8(string(e.Class), "\uFFFD"))
	}
	return semconv.ErrorType(err)
}

// maxText bounds the text of an error, which may be arbitrarily large.
const maxText = 1000

func text(err error) string {
	s := err.Error()
	if len(s) > maxText {
		s = s[:maxText] + "…"
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}
