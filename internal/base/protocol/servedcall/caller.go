package servedcall

import (
	"context"
	"maps"
)

// FailoverAnnotation in CONNECT declares that the client retries a refused call, at another server or later.
const FailoverAnnotation = "PCFO"

// CutOffAnnotation in a call that needs no quorum asks a node to refuse it all the same if it is cut off.
const CutOffAnnotation = "PCCO"

// AbilitiesAnnotation in CONNECT shows that the client belongs to this project.
const AbilitiesAnnotation = "PCAB"

// ForwardedAnnotation in CONNECT shows that a node connects on behalf of its own client.
const ForwardedAnnotation = "PCFW"

// ProbeAnnotation in CONNECT declares that the client only checks the server, and will call no method.
const ProbeAnnotation = "PCPB"

// WithFailover returns a copy of the annotations of a handshake that has [FailoverAnnotation].
func WithFailover(annotations map[string][]byte) map[string][]byte {
	declared := map[string][]byte{FailoverAnnotation: {}}
	maps.Copy(declared, annotations)
	return declared
}

// Caller describes how the client of a served call copes with a refusal.
type Caller struct {
	// KeepsConnection is set if the connection is multiplexed.  A CommunicationError ends any other
	// connection.
	KeepsConnection bool
	// FailsOver is set if the client has sent [FailoverAnnotation].  Other clients may give up after
	// a refusal.
	FailsOver bool
	// NeedsLog is set if the call would miss what this node has not applied, instead of waiting for it.
	NeedsLog bool
}

// CallerKey is the key for which the context of a served call returns its [Caller].
type CallerKey struct{}

// CallerOf returns the client of the served call that ctx belongs to, if there is one.
func CallerOf(ctx context.Context) (Caller, bool) {
	caller, ok := ctx.Value(CallerKey{}).(Caller)
	return caller, ok
}
