// Package nodetrace decides which of a node's work gets an OpenTelemetry span.
package nodetrace

import (
	"context"
	"slices"

	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/tracing"
)

// Node creates the spans of one node.  A nil *Node creates none.
type Node struct {
	all      *tracing.Tracer // starts a trace if the call has none
	joining  *tracing.Tracer // creates spans only within existing traces
	outgoing *tracing.Tracer // like joining, without the node's address
}

// New returns the Node for a node that clients reach at host and port, or nil if p is nil.
func New(p trace.TracerProvider, host string, port int) *Node {
	if p == nil {
		return nil
	}
	t := tracing.New(p)
	own := t.With(semconv.ServerAddress(host), semconv.ServerPort(port))
	return &Node{all: own, joining: own.Joining(), outgoing: t.Joining()}
}

// Intercept is the type of expose.Options.Intercept.
type Intercept = func(ctx context.Context, member string, run func(ctx context.Context) error) error

// longPolls are the name server's methods that block until something changes.  Clients repeat them
// at once, so most of their spans would be noise.
var longPolls = []string{"changes", "members_after", "lock", "renew"}

// Serve returns the interceptor for one of the node's own objects.  Name server operations, except
// long polls, always get a span.  The other objects are mostly called by other nodes, and get one
// only within an existing trace.
func (n *Node) Serve(object string) Intercept {
	if n == nil {
		return nil
	}
	return func(ctx context.Context, member string, run func(ctx context.Context) error) error {
		if object != naming.ObjectID || slices.Contains(longPolls, member) {
			return n.joining.Serve(ctx, member, run)
		}
		return n.all.Serve(ctx, member, run)
	}
}

// Forwarding is the type of [core.DaemonOptions].Forward.
type Forwarding = func(ctx context.Context, v *core.Visitor) (core.Forwarder, error)

// Forward adds a span to each call that next forwards.
func (n *Node) Forward(next Forwarding) Forwarding {
	if n == nil || next == nil {
		return next
	}
	return n.all.Forward(next)
}

// Call returns the [core.ProxyOptions].Intercept for calls that the node makes for a client.
func (n *Node) Call() func(ctx context.Context, to python.URI, method string, run func(ctx context.Context) error) error {
	if n == nil {
		return nil
	}
	return n.outgoing.Call
}
