// Package trace knows the headers of W3C Trace Context.
package trace

import (
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

const (
	parentLen = 55  // of version 00
	maxParent = 256 // later versions may append to it
	maxState  = 4 << 10
)

// Annotations of a trace context: the two headers as they are, so that Python programs can read and
// set them as well.
const (
	AnnotationParent = "PCTP"
	AnnotationState  = "PCTS"
)

// Context is the place of a call in a distributed trace (W3C Trace Context,
// https://www.w3.org/TR/trace-context/).  The zero value is none.
type Context struct {
	Parent string // header traceparent
	State  string // header tracestate; empty if there is none
}

// TraceID returns the id of the trace, 32 hexadecimal digits; "" if there is none.
func (t Context) TraceID() string {
	if !t.Valid() {
		return ""
	}
	return t.Parent[3:35]
}

// Valid reports whether Parent is a traceparent: version, trace id, parent id and flags, in
// lower-case hexadecimal digits.
func (t Context) Valid() bool {
	p := t.Parent
	if len(p) < parentLen || len(p) > maxParent || !wire.IsASCII(p) || p[2] != '-' || p[35] != '-' || p[52] != '-' {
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
	case len(p) > parentLen:
		return version != "00" && p[parentLen] == '-'
	}
	return true
}

// Sendable returns t as it may travel: none if it is not valid, and without a State that is too
// long or has other than ASCII characters.
func (t Context) Sendable() Context {
	if !t.Valid() {
		return Context{}
	}
	if len(t.State) > maxState || !wire.IsASCII(t.State) {
		t.State = ""
	}
	return t
}

// In returns the trace context in annotations; zero if there is none, or none that is valid.
func In(annotations map[string][]byte) Context {
	return Context{Parent: string(annotations[AnnotationParent]), State: string(annotations[AnnotationState])}.Sendable()
}

// Of is In for annotations as a message has them.
func Of[T string | []byte](annotations T) Context {
	parent, _ := wire.FindAnnotation(annotations, AnnotationParent)
	state, _ := wire.FindAnnotation(annotations, AnnotationState)
	return Context{Parent: string(parent), State: string(state)}.Sendable()
}
