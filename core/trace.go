package core

import (
	"context"
	"log/slog"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

const (
	traceParentLen = 55  // length of a traceparent of version 00
	maxTraceParent = 256 // later versions may be longer
	maxTraceState  = 4 << 10
)

// Annotations of a trace context: the two headers as they are, so that Python programs can read and
// set them as well.
const (
	annotationTraceParent = "PCTP"
	annotationTraceState  = "PCTS"
)

// TraceContext holds the headers of W3C Trace Context (https://www.w3.org/TR/trace-context/), which
// place a call in a distributed trace.  The zero value means no trace.
type TraceContext struct {
	Parent string // header traceparent
	State  string // header tracestate; empty if there is none
}

// TraceID returns the id of the trace, 32 hexadecimal digits; "" if there is none.
func (t TraceContext) TraceID() string {
	if !t.Valid() {
		return ""
	}
	return t.Parent[3:35]
}

// Valid reports whether Parent is a traceparent: version, trace id, parent id and flags, in
// lower-case hexadecimal digits.
func (t TraceContext) Valid() bool {
	p := t.Parent
	if len(p) < traceParentLen || len(p) > maxTraceParent || !wire.IsASCII(p) || p[2] != '-' || p[35] != '-' || p[52] != '-' {
		return false
	}
	version, trace, parent, flags := p[:2], p[3:35], p[36:52], p[53:55]
	for _, part := range []string{version, trace, parent, flags} {
		if strings.Trim(part, "0123456789abcdef") != "" {
			return false
		}
	}
	switch {
	case version == "ff" || strings.Trim(trace, "0") == "" || strings.Trim(parent, "0") == "":
		return false
	case len(p) > traceParentLen:
		return version != "00" && p[traceParentLen] == '-'
	}
	return true
}

// Sendable returns the part of t that may be propagated.  It returns the zero value if t is invalid,
// and drops a State that is too long or not ASCII.
func (t TraceContext) Sendable() TraceContext {
	if !t.Valid() {
		return TraceContext{}
	}
	if len(t.State) > maxTraceState || !wire.IsASCII(t.State) {
		t.State = ""
	}
	return t
}

// traceFromMap returns the trace context in annotations, or zero if it is missing or invalid.
func traceFromMap(annotations map[string][]byte) TraceContext {
	return TraceContext{Parent: string(annotations[annotationTraceParent]), State: string(annotations[annotationTraceState])}.Sendable()
}

// traceFromWire is traceFromMap for annotations in wire format.
func traceFromWire[T string | []byte](annotations T) TraceContext {
	parent, _ := wire.FindAnnotation(annotations, annotationTraceParent)
	state, _ := wire.FindAnnotation(annotations, annotationTraceState)
	return TraceContext{Parent: string(parent), State: string(state)}.Sendable()
}

// WithTraceContext returns a context whose calls propagate t to any kind of server, in the
// annotations PCTP and PCTS. As the standard requires, an invalid Parent counts as none, and State
// is dropped if there is no Parent, or if it exceeds 4 KiB or is not ASCII. The zero value turns
// propagation off.
func WithTraceContext(ctx context.Context, t TraceContext) context.Context {
	ctx, out := extendCallMeta(ctx)
	out.setTrace(t)
	return ctx
}

// TraceContextFrom returns the trace context that calls with ctx propagate: the one from
// [WithTraceContext], or inside a method that of the served call.  It is zero if there is none.
func TraceContextFrom(ctx context.Context) TraceContext {
	return traceFromWire(callMetaFrom(ctx).Annotations)
}

// traceID returns the log attribute "trace_id", or the zero Attr, which handlers omit.
func (c *servedCall) traceID() slog.Attr {
	if id := traceFromMap(c.info.Annotations).TraceID(); id != "" {
		return slog.String("trace_id", id)
	}
	return slog.Attr{}
}
