package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/cmd/pyro-cluster/topics"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/introspect"
)

func newEvents(g *globals) *cobra.Command {
	return newGroup("events", "Publish events and subscribe to them", topics.Long, topics.Commands(topics.Program{
		Connect: g.withEvents, Context: g.context, Print: g.print, Row: row, IsJSON: func() bool { return g.output == "json" },
		Value: jsonValue, JSON: introspect.JSON, Text: printableText, Usage: usageError, Exactly: exactly,
		WithoutOutput: func(cmd *cobra.Command) *cobra.Command { return without(cmd, "output") },
		Choice:        func(value *string, allowed ...string) pflag.Value { return &enum{value, allowed} },
	})...)
}

// withEvents runs f with a client of the event server.
func (g *globals) withEvents(ctx context.Context, f func(ctx context.Context, c *events.Client) error) error {
	proxy, err := g.secure.client()
	if err != nil {
		return err
	}
	proxy.ConnectTimeout = g.timeout
	c, err := events.NewClient(g.nodes, events.ClientOptions{Proxy: proxy})
	if err != nil {
		return usageError(err, "name the nodes as host:port,host:port")
	}
	defer c.Close()
	err = f(ctx, c)
	if local, ok := errors.AsType[*core.LocalError](err); ok {
		return usageError(local.Err, "see docs/events.md for topics and messages")
	}
	if isUnanswered(err) || errors.Is(err, context.DeadlineExceeded) {
		code, hint := classifyUnreachable(err, "--secret-file", hintReach)
		return &failure{code, fmt.Errorf("no answer from %s: %w", strings.Join(g.nodes, ","), rootCause(err)), hint}
	}
	return err
}
