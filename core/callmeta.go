package core

import (
	"cmp"
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/callid"
)

// callMeta is the metadata that a context attaches to outgoing calls.  It is immutable once it is
// in a context: [extendCallMeta] makes a copy.
type callMeta struct {
	annotations   []byte // in wire format, sorted by id
	err           error  // why an annotation cannot be sent; calls fail with it
	correlationID [16]byte
	hasID         bool
	mayHandBack   bool               // see withHandBack
	stableID      callid.ID          // see [StableCallID]; sent only to servers that announce support
	reply         *map[string][]byte // destination of the reply's annotations; may be nil
}

// callMetaKey is the context key of a *callMeta.
type callMetaKey struct{}

// noCallMeta is the metadata of a context that has none.  Compare pointers to detect it.
var noCallMeta callMeta

// callMetaFrom returns the metadata that ctx attaches to calls, or &noCallMeta if there is none.
func callMetaFrom(ctx context.Context) *callMeta {
	if v, ok := ctx.Value(callMetaKey{}).(*callMeta); ok {
		return v
	}
	return &noCallMeta
}

// callMetaContext is context.WithValue in one allocation.
type callMetaContext struct {
	context.Context
	values callMeta
}

func (c *callMetaContext) Value(key any) any {
	if _, ok := key.(callMetaKey); ok {
		return &c.values
	}
	return c.Context.Value(key)
}

// extendCallMeta returns a context with a copy of ctx's metadata.  The caller modifies the copy
// before the context is used.
func extendCallMeta(ctx context.Context) (context.Context, *callMeta) {
	c := &callMetaContext{ctx, *callMetaFrom(ctx)}
	return c, &c.values
}

// annotate adds an annotation, or replaces the one with that id.
func (v *callMeta) annotate(id string, data []byte) {
	if err := wire.CheckAnnotation(id, data); err != nil {
		v.err = cmp.Or(v.err, err)
		return
	}
	before, after := v.around(id)
	b := make([]byte, 0, len(before)+wire.AnnotationHeaderBytes+len(data)+len(after))
	v.annotations = append(wire.AppendAnnotation(append(b, before...), id, data), after...)
}

// has reports whether there is an annotation with that id.
func (v *callMeta) has(id string) bool {
	_, ok := wire.FindAnnotation(v.annotations, id)
	return ok
}

// remove takes the annotation with that id out, if there is one.
func (v *callMeta) remove(id string) {
	if before, after := v.around(id); len(before)+len(after) < len(v.annotations) {
		v.annotations = append(before[:len(before):len(before)], after...)
	}
}

// around returns the annotations with smaller ids than id, and those with larger ones.
func (v *callMeta) around(id string) (before, after []byte) {
	for after = v.annotations; len(after) > 0; {
		other, _, rest, _ := wire.NextAnnotation(after) // cannot fail: annotate encoded them
		if string(other) > id {
			break
		}
		after = rest
		if string(other) < id {
			before = v.annotations[:len(v.annotations)-len(rest)]
		}
	}
	return before, after
}

// setTrace replaces the trace context with t, or removes it if t is invalid.
func (v *callMeta) setTrace(t TraceContext) {
	v.remove(annotationTraceParent)
	v.remove(annotationTraceState)
	t = t.Sendable()
	if t.Parent != "" {
		v.annotate(annotationTraceParent, []byte(t.Parent))
	}
	if t.State != "" {
		v.annotate(annotationTraceState, []byte(t.State))
	}
}

// serving returns the metadata of the calls that a served method makes: v, with the correlation id
// and the trace context of the served call.
func (v callMeta) serving(correlationID [16]byte, t TraceContext) *callMeta {
	if t != (TraceContext{}) {
		v.setTrace(t)
	}
	v.correlationID, v.hasID = correlationID, true
	return &v
}

// with returns a copy of v with one more annotation.
func (v callMeta) with(id string, data []byte) *callMeta {
	v.annotate(id, data)
	return &v
}

// fitsPacked reports whether a call with this metadata can be part of a packed message.
func (v *callMeta) fitsPacked() bool {
	return v == &noCallMeta || (!v.hasID && v.err == nil && len(v.annotations) <= wire.MaxPackedPart)
}

// annotationForwarded marks the CONNECT of a daemon that forwards calls.  Its data is the client's
// address.  The receiver does not forward again, which prevents loops.
const annotationForwarded = "PCFW"

// isUserAnnotation reports whether a program may annotate a reply with an id: it has four ASCII
// characters, and core does not send it itself.
func isUserAnnotation(id string) bool {
	switch id {
	case wire.AnnotationStream, wire.AnnotationContracts, wire.AnnotationNotExecuted, wire.AnnotationAbilities,
		wire.AnnotationDrain, wire.AnnotationDeadline, wire.AnnotationHandBack,
		callid.Annotation, annotationForwarded, annotationTraceParent, annotationTraceState:
		return false
	}
	return len(id) == 4 && wire.IsASCII(id)
}
