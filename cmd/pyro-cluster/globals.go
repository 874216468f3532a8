package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/otlp"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/settings"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// globals is the environment that all commands share: the global flags, and the clients, output and
// errors that follow from them.
type globals struct {
	env         environment
	contextName string // the value of --context; empty means the current context
	nodes       []string
	timeout     time.Duration
	output      string
	secure      security
	mode        settings.Mode // what to do with the command line
	reason      string        // recorded in the history with the command's changes
	otlp        string        // the collector for spans

	traces *otlp.Traces // nil without a collector

	contextNodes []string // nodes of the context in use; nil if there is none

	log *slog.Logger // logger for name server clients; nil discards
}

// client returns a client of the name server.  The caller closes it.
func (g *globals) client() (*naming.Client, error) {
	return g.clientOf(g.nodes)
}

func (g *globals) clientOf(nodes []string) (*naming.Client, error) {
	proxy, err := g.secureFor(nodes).client()
	if err != nil {
		return nil, err
	}
	c, err := naming.NewClient(nodes, naming.ClientOptions{Timeout: g.timeout, Proxy: proxy, Logger: g.log})
	if err != nil {
		return nil, usageError(err, "name the nodes as host:port,host:port")
	}
	return c, nil
}

// secureFor returns the credentials for these nodes.  A context's credentials are sent only to that
// context's nodes.
func (g *globals) secureFor(nodes []string) *security {
	isForeign := func(node string) bool {
		return !slices.ContainsFunc(g.contextNodes, func(own string) bool { return withPort(own) == withPort(node) })
	}
	if g.contextNodes != nil && slices.ContainsFunc(nodes, isForeign) {
		return &security{intercept: g.secure.intercept}
	}
	return &g.secure
}

// withPort spells the address of a node as a URI does, which adds the default port.
func withPort(node string) string {
	ref, err := python.ParseReference("PYRONAME:name@" + node)
	if err != nil || len(ref.Locations) != 1 {
		return node
	}
	return ref.Locations[0]
}

// withClient runs f with a client and a context that ends after --timeout.
func (g *globals) withClient(cmd *cobra.Command, f func(ctx context.Context, c *naming.Client) error) error {
	ctx, cancel, err := g.context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	c, err := g.client()
	if err != nil {
		return err
	}
	defer c.Close()
	return namingError(f(ctx, c), g.nodes)
}

// context returns the command's context with --timeout in it.
func (g *globals) context(cmd *cobra.Command) (context.Context, context.CancelFunc, error) {
	if g.timeout <= 0 {
		return nil, nil, usageError(fmt.Errorf("--timeout is %v", g.timeout), "give a time above zero, such as 10s")
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), g.timeout)
	return ctx, cancel, nil
}

// typedTimeout returns --timeout if it was given on the command line, and otherwise zero.
func (g *globals) typedTimeout(cmd *cobra.Command) time.Duration {
	if origin(cmd.Flag("timeout")) != "command line" {
		return 0
	}
	return g.timeout
}

// withEvents runs f with a client of the event server.
func (g *globals) withEvents(ctx context.Context, f func(ctx context.Context, c *events.Client) error) error {
	proxy, err := g.nodeProxy()
	if err != nil {
		return err
	}
	proxy.ConnectTimeout = g.timeout
	// Only --timeout limits a publication, so that a pipe without it outlasts any outage.
	c, err := events.NewClient(g.nodes, events.ClientOptions{Proxy: proxy, PublishRetryTimeout: -1})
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
		return &failure{code, unreachable(strings.Join(g.nodes, ","), err), hint}
	}
	return err
}

// viewsError rewords an error of [naming.Client.Views] like those of other commands when no node
// answers.
func (g *globals) viewsError(err error) error {
	e, ok := errors.AsType[*core.TransportError](err)
	if !ok {
		return namingError(err, g.nodes)
	}
	code, hint := classifyUnreachable(e, "--secret-file", hintReach)
	return &failure{code, unreachable(strings.Join(g.nodes, ","), e), hint}
}

// nodeProxy returns the options for connections to nodes.
func (g *globals) nodeProxy() (core.ProxyOptions, error) { return g.secureFor(g.nodes).client() }

// objectProxy returns the options for connections to object servers, which must not see the secret.
func (g *globals) objectProxy() (core.ProxyOptions, error) {
	opts, err := g.nodeProxy()
	return withoutSecret(opts), err
}

// withNodes runs f with the nodes' addresses and a context that ends after --timeout.
func (g *globals) withNodes(cmd *cobra.Command, f func(ctx context.Context, nodes []string, proxy core.ProxyOptions) error) error {
	ctx, cancel, err := g.context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	proxy, err := g.nodeProxy()
	if err != nil {
		return err
	}
	return namingError(f(ctx, g.nodes, proxy), g.nodes)
}

func (g *globals) isJSON() bool { return g.output == "json" }
