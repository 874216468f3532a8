// Package traces exports spans to an OpenTelemetry collector.
//
// Deprecated: This was a part of the command, and is not a library.  Use package tracing with
// OpenTelemetry's SDK, and server.Config.TracerProvider for a node.
package traces

import (
	"context"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/otlp"
	"github.com/pyro-cluster/pyro-cluster/internal/node/nodetrace"
)

// Options say where spans go.
//
// Deprecated: See the package comment.
type Options = otlp.Options

// Traces exports the spans of a program.  All methods of a nil *Traces do nothing.
//
// Deprecated: See the package comment.
type Traces otlp.Traces

// Node creates the spans of one node.
//
// Deprecated: See the package comment.
type Node = nodetrace.Node

// Intercept is the type of expose.Options.Intercept.
//
// Deprecated: See the package comment.
type Intercept = nodetrace.Intercept

// Forwarding is the type of core.DaemonOptions.Forward.
//
// Deprecated: See the package comment.
type Forwarding = nodetrace.Forwarding

// Start exports spans until Stop is called.
//
// Deprecated: See the package comment.
func Start(ctx context.Context, opts Options) (*Traces, error) {
	t, err := otlp.Start(ctx, opts)
	return (*Traces)(t), err
}

func (t *Traces) impl() *otlp.Traces { return (*otlp.Traces)(t) }

// LogTo reports lost spans to log, and returns t.
func (t *Traces) LogTo(log *slog.Logger) *Traces { return (*Traces)(t.impl().LogTo(log)) }

// Stop flushes the last spans.
func (t *Traces) Stop() { t.impl().Stop() }

// Command runs a command in a span of its own.
func (t *Traces) Command(cmd *cobra.Command, variables map[string]string, run func() error) error {
	return t.impl().Command(cmd.Context(), cmd.CommandPath(), variables, func(ctx context.Context) error {
		cmd.SetContext(ctx)
		return run()
	})
}

// Call returns the interceptor for calls through a proxy.
func (t *Traces) Call() func(ctx context.Context, to python.URI, method string, run func(ctx context.Context) error) error {
	return t.impl().Call()
}

// Group returns the interceptor for calls through a group proxy.
func (t *Traces) Group() func(ctx context.Context, group, method string, run func(ctx context.Context) error) error {
	return t.impl().Group()
}

// Serve returns the interceptor for the methods of an object.
func (t *Traces) Serve() Intercept { return t.impl().Serve() }

// Node returns the Node for a node that clients reach at host and port.
func (t *Traces) Node(host string, port int) *Node {
	return nodetrace.New(t.impl().Provider(), host, port)
}
