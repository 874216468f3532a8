package core

import (
	"cmp"
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// callMeta go with a call.  Those of a context are never changed: [Extend] makes a copy.
type callMeta struct {
	annotations   []byte // as in a message, in the order of their ids
	err           error  // why an annotation cannot be sent; calls fail with it
	correlationID [16]byte
	hasID         bool
	reply         *map[string][]byte // where the annotations of the reply go; nil if nobody asks
}

// callMetaKey is that of a *Values in a context.
type callMetaKey struct{}

// noCallMeta are the values of a context that has none.  Compare pointers to find that out quickly.
var noCallMeta callMeta

// callMetaFrom returns what calls with ctx carry.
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

// extendCallMeta returns a context with a copy of the values of ctx.  The caller changes that copy before
// anybody uses the context.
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
		other, _, rest, _ := wire.NextAnnotation(after) // Annotate has written them
		if string(other) > id {
			break
		}
		if after = rest; string(other) < id {
			before = v.annotations[:len(v.annotations)-len(rest)]
		}
	}
	return before, after
}

// setTrace replaces the trace context by t, or removes it if t cannot travel.
func (v *callMeta) setTrace(t TraceContext) {
	v.remove(annotationTraceParent)
	v.remove(annotationTraceState)
	if t = t.Sendable(); t.Parent != "" {
		v.annotate(annotationTraceParent, []byte(t.Parent))
	}
	if t.State != "" {
		v.annotate(annotationTraceState, []byte(t.State))
	}
}

// serving returns what the calls of a method carry: v, with the correlation id and the trace
// context of the call that the method serves.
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

// fitsPacked reports whether a call with these values can be a part of a packed message.
func (v *callMeta) fitsPacked() bool {
	return v == &noCallMeta || !v.hasID && v.err == nil && len(v.annotations) <= wire.MaxPackedPart
}

// annotationForwarded is in the CONNECT of a daemon that passes on calls.  Its data is the address
// of the client.  A daemon that gets it passes nothing on, so that no call goes in circles.
const annotationForwarded = "PCFW"

// isUserAnnotation reports whether a program may annotate a reply with an id: it has four ASCII characters,
// and core does not send it itself.
func isUserAnnotation(id string) bool {
	switch id {
	case wire.AnnotationStream, wire.AnnotationContracts, wire.AnnotationNotExecuted, wire.AnnotationAbilities,
		wire.AnnotationDrain, wire.AnnotationDeadline, annotationForwarded, annotationTraceParent, annotationTraceState:
		return false
	}
	return len(id) == 4 && wire.IsASCII(id)
}
