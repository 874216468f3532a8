package core

import (
	"cmp"
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// callMeta is the metadata of an outgoing call, with the methods that need the wire format.
type callMeta callmeta.Meta

// noCallMeta is the metadata of a context that has none.  Compare pointers to detect it.
var noCallMeta callMeta

// callMetaFrom returns the metadata that ctx attaches to calls, or &noCallMeta if there is none.
func callMetaFrom(ctx context.Context) *callMeta {
	if v, ok := ctx.Value(callmeta.ContextKey{}).(*callmeta.Meta); ok {
		return (*callMeta)(v)
	}
	return &noCallMeta
}

// extendCallMeta returns a context with a copy of ctx's metadata.  The caller modifies the copy
// before the context is used.
func extendCallMeta(ctx context.Context) (context.Context, *callMeta) {
	ctx, meta := callmeta.Extend(ctx)
	return ctx, (*callMeta)(meta)
}

// annotate adds an annotation, or replaces the one with that id.
func (v *callMeta) annotate(id string, data []byte) {
	if err := wire.CheckAnnotation(id, data); err != nil {
		v.Err = cmp.Or(v.Err, err)
		return
	}
	before, after := v.around(id)
	b := make([]byte, 0, len(before)+wire.AnnotationHeaderBytes+len(data)+len(after))
	v.Annotations = append(wire.AppendAnnotation(append(b, before...), id, data), after...)
	if id == once.Annotation {
		v.HasIdempotencyKey = true
	}
}

// has reports whether there is an annotation with that id.
func (v *callMeta) has(id string) bool {
	_, ok := wire.FindAnnotation(v.Annotations, id)
	return ok
}

// remove takes the annotation with that id out, if there is one.
func (v *callMeta) remove(id string) {
	if before, after := v.around(id); len(before)+len(after) < len(v.Annotations) {
		v.Annotations = append(before[:len(before):len(before)], after...)
	}
}

// around returns the annotations with smaller ids than id, and those with larger ones.
func (v *callMeta) around(id string) (before, after []byte) {
	for after = v.Annotations; len(after) > 0; {
		other, _, rest, _ := wire.NextAnnotation(after) // cannot fail: annotate encoded them
		if string(other) > id {
			break
		}
		after = rest
		if string(other) < id {
			before = v.Annotations[:len(v.Annotations)-len(rest)]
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
func (v callMeta) serving(correlationID [16]byte, t TraceContext) *callmeta.Meta {
	if t != (TraceContext{}) {
		v.setTrace(t)
	}
	v.CorrelationID, v.HasCorrelationID = correlationID, true
	return (*callmeta.Meta)(&v)
}

// with returns a copy of v with one more annotation.
func (v callMeta) with(id string, data []byte) *callMeta {
	v.annotate(id, data)
	return &v
}

// fitsPacked reports whether a call with this metadata can be part of a packed message.
func (v *callMeta) fitsPacked() bool {
	return v == &noCallMeta || (!v.HasCorrelationID && v.Err == nil && len(v.Annotations) <= wire.MaxPackedPart)
}

// annotationForwarded marks the CONNECT of a daemon that forwards calls.  Its data is the client's
// address.  The receiver does not forward again, which prevents loops.  In CONNECTOK it is empty, and
// tells the client that its calls run elsewhere.  Use the address only for logs, because a client can forge it.
const annotationForwarded = servedcall.ForwardedAnnotation

// isUserAnnotation reports whether a program may annotate a reply with an id: it has four ASCII
// characters, and core does not send it itself.
func isUserAnnotation(id string) bool {
	switch id {
	case wire.AnnotationStream, wire.AnnotationContracts, wire.AnnotationNotExecuted, wire.AnnotationAbilities,
		wire.AnnotationDrain, wire.AnnotationDeadline, wire.AnnotationPushback,
		callmeta.IDAnnotation, annotationForwarded, annotationTraceParent, annotationTraceState:
		return false
	}
	return len(id) == 4 && wire.IsASCII(id)
}
