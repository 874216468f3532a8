// Package outgoing is what a context adds to the calls that are made with it.
package outgoing

import (
	"cmp"
	"context"

	"github.com/pyro-cluster/pyro-cluster/core/internal/trace"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// Values go with a call.  Those of a context are never changed: [Extend] makes a copy.
type Values struct {
	Annotations   []byte // as in a message, in the order of their ids
	Err           error  // why an annotation cannot be sent; calls fail with it
	CorrelationID [16]byte
	HasID         bool
	Reply         *map[string][]byte // where the annotations of the reply go; nil if nobody asks
}

// Key is that of a *Values in a context.
type Key struct{}

// None are the values of a context that has none.  Compare pointers to find that out quickly.
var None Values

// From returns what calls with ctx carry.
func From(ctx context.Context) *Values {
	if v, ok := ctx.Value(Key{}).(*Values); ok {
		return v
	}
	return &None
}

// carrier is context.WithValue in one allocation.
type carrier struct {
	context.Context
	values Values
}

func (c *carrier) Value(key any) any {
	if _, ok := key.(Key); ok {
		return &c.values
	}
	return c.Context.Value(key)
}

// Extend returns a context with a copy of the values of ctx.  The caller changes that copy before
// anybody uses the context.
func Extend(ctx context.Context) (context.Context, *Values) {
	c := &carrier{ctx, *From(ctx)}
	return c, &c.values
}

// Annotate adds an annotation, or replaces the one with that id.
func (v *Values) Annotate(id string, data []byte) {
	if err := wire.CheckAnnotation(id, data); err != nil {
		v.Err = cmp.Or(v.Err, err)
		return
	}
	before, after := v.around(id)
	b := make([]byte, 0, len(before)+wire.AnnotationHeaderBytes+len(data)+len(after))
	v.Annotations = append(wire.AppendAnnotation(append(b, before...), id, data), after...)
}

// Has reports whether there is an annotation with that id.
func (v *Values) Has(id string) bool {
	_, ok := wire.FindAnnotation(v.Annotations, id)
	return ok
}

// remove takes the annotation with that id out, if there is one.
func (v *Values) remove(id string) {
	if before, after := v.around(id); len(before)+len(after) < len(v.Annotations) {
		v.Annotations = append(before[:len(before):len(before)], after...)
	}
}

// around returns the annotations with smaller ids than id, and those with larger ones.
func (v *Values) around(id string) (before, after []byte) {
	for after = v.Annotations; len(after) > 0; {
		other, _, rest, _ := wire.NextAnnotation(after) // Annotate has written them
		if string(other) > id {
			break
		}
		if after = rest; string(other) < id {
			before = v.Annotations[:len(v.Annotations)-len(rest)]
		}
	}
	return before, after
}

// SetTrace replaces the trace context by t, or removes it if t cannot travel.
func (v *Values) SetTrace(t trace.Context) {
	v.remove(trace.AnnotationParent)
	v.remove(trace.AnnotationState)
	if t = t.Sendable(); t.Parent != "" {
		v.Annotate(trace.AnnotationParent, []byte(t.Parent))
	}
	if t.State != "" {
		v.Annotate(trace.AnnotationState, []byte(t.State))
	}
}

// Serving returns what the calls of a method carry: v, with the correlation id and the trace
// context of the call that the method serves.
func (v Values) Serving(correlationID [16]byte, t trace.Context) *Values {
	if t != (trace.Context{}) {
		v.SetTrace(t)
	}
	v.CorrelationID, v.HasID = correlationID, true
	return &v
}

// With returns a copy of v with one more annotation.
func (v Values) With(id string, data []byte) *Values {
	v.Annotate(id, data)
	return &v
}

// FitsPacked reports whether a call with these values can be a part of a packed message.
func (v *Values) FitsPacked() bool {
	return v == &None || !v.HasID && v.Err == nil && len(v.Annotations) <= wire.MaxPackedPart
}

// AnnotationForwarded is in the CONNECT of a daemon that passes on calls.  Its data is the address
// of the client.  A daemon that gets it passes nothing on, so that no call goes in circles.
const AnnotationForwarded = "PCFW"

// IsFree reports whether a program may annotate a reply with an id: it has four ASCII characters,
// and core does not send it itself.
func IsFree(id string) bool {
	switch id {
	case wire.AnnotationStream, wire.AnnotationContracts, wire.AnnotationNotExecuted, wire.AnnotationAbilities,
		wire.AnnotationDrain, wire.AnnotationDeadline, AnnotationForwarded, trace.AnnotationParent, trace.AnnotationState:
		return false
	}
	return len(id) == 4 && wire.IsASCII(id)
}
