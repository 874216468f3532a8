package env

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/otlp"
	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Env is the environment that all commands share: the global flags, and the clients, output and
// errors that follow from them.
type Env struct {
	Machine     Machine
	Version     string   // the version of this program
	ContextName string   // the value of --context; empty means the current context
	Nodes       []string // the value of --ns
	Timeout     time.Duration
	Output      string // "table" or "json"
	Security    Security
	Mode        Mode   // what to do with the command line
	collector   string // the collector for spans

	Traces *otlp.Traces // nil without a collector

	ContextNodes []string // nodes of the context in use; nil if there is none

	Log *slog.Logger // logger for name server clients; nil discards
}

// Mode selects whether a command line is run, shown or checked.
type Mode int

// The modes other than ModeRun belong to the command "config".
const (
	ModeRun         Mode = iota
	ModeShow             // print the settings
	ModeShowOrigins      // print the settings, and where each comes from
	ModeCheck            // check them as the command does when it starts
)

// AddFlags adds the global flags.
func (e *Env) AddFlags(flags *pflag.FlagSet) {
	flags.StringSliceVar(&e.Nodes, "ns", []string{settings.DefaultNode}, "nodes to connect to, as `host:port,...`; any one is enough")
	flags.DurationVar(&e.Timeout, "timeout", 10*time.Second, "timeout for the whole operation, retries included; in a load test, for each call")
	e.Security.add(flags)
	flags.StringVar(&e.ContextName, "context", "", "`name` of the context to take the connection settings from (default: the current context)")
	flags.Var(urlFlag{&e.collector}, "otlp", "export traces of calls to the OpenTelemetry collector at this `address` (such as localhost:4318) or URL")
	flags.VarP(Choice(&e.Output, "table", "json"), "output", "o", "output format")
}

// Client returns a client of the name server.  The caller closes it.
func (e *Env) Client() (*naming.Client, error) {
	return e.ClientOf(e.Nodes)
}

// ClientOf is [Env.Client] for other nodes than those of --ns.
func (e *Env) ClientOf(nodes []string) (*naming.Client, error) {
	proxy, err := e.SecurityFor(nodes).ProxyOptions()
	if err != nil {
		return nil, err
	}
	c, err := naming.NewClient(nodes, naming.ClientOptions{Timeout: e.Timeout, Proxy: proxy, Logger: e.Log})
	if err != nil {
		return nil, UsageError(err, "name the nodes as host:port,host:port")
	}
	return c, nil
}

// SecurityFor returns the credentials for these nodes.  A context's credentials are sent only to that
// context's nodes.
func (e *Env) SecurityFor(nodes []string) *Security {
	isForeign := func(node string) bool {
		return !slices.ContainsFunc(e.ContextNodes, func(own string) bool { return withPort(own) == withPort(node) })
	}
	if e.ContextNodes != nil && slices.ContainsFunc(nodes, isForeign) {
		return &Security{intercept: e.Security.intercept}
	}
	return &e.Security
}

// withPort spells the address of a node as a URI does, which adds the default port.
func withPort(node string) string {
	ref, err := python.ParseReference("PYRONAME:name@" + node)
	if err != nil || len(ref.Locations) != 1 {
		return node
	}
	return ref.Locations[0]
}

// WithClient runs f with a client and a context that ends after --timeout.
func (e *Env) WithClient(cmd *cobra.Command, f func(ctx context.Context, c *naming.Client) error) error {
	ctx, cancel, err := e.Context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	c, err := e.Client()
	if err != nil {
		return err
	}
	defer c.Close()
	return NamingError(f(ctx, c), e.Nodes)
}

// Context returns the command's context with --timeout in it.
func (e *Env) Context(cmd *cobra.Command) (context.Context, context.CancelFunc, error) {
	if e.Timeout <= 0 {
		return nil, nil, UsageError(fmt.Errorf("--timeout is %v", e.Timeout), "give a time above zero, such as 10s")
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), e.Timeout)
	return ctx, cancel, nil
}

// TypedTimeout returns --timeout if it was given on the command line, and otherwise zero.  That of a
// variable or a context does not count, since it is meant for commands that end by themselves.
func (e *Env) TypedTimeout(cmd *cobra.Command) time.Duration {
	if Origin(cmd.Flag("timeout")) != "command line" {
		return 0
	}
	return e.Timeout
}

// WithEvents runs f with a client of the event server.
func (e *Env) WithEvents(ctx context.Context, f func(ctx context.Context, c *events.Client) error) error {
	proxy, err := e.NodeProxy()
	if err != nil {
		return err
	}
	proxy.ConnectTimeout = e.Timeout
	// Only --timeout limits a publication, so that a pipe without it outlasts any outage.  A command
	// flushes its own events, and must not wait for them again after its timeout or an interrupt.
	c, err := events.NewClient(e.Nodes, events.ClientOptions{Proxy: proxy, PublishRetryTimeout: -1, CloseTimeout: -1})
	if err != nil {
		return UsageError(err, "name the nodes as host:port,host:port")
	}
	defer c.Close()
	err = f(ctx, c)
	if local, ok := errors.AsType[*core.LocalError](err); ok {
		return UsageError(local.Err, "see docs/guide/events.md for topics and messages")
	}
	if IsUnanswered(err) || errors.Is(err, context.DeadlineExceeded) {
		code, hint := ClassifyUnreachable(err, "--secret-file", hintReach)
		return Fail(code, Unreachable(strings.Join(e.Nodes, ","), err), hint)
	}
	return err
}

// ViewsError rewords an error of [naming.Client.Views] like those of other commands when no node
// answers.
func (e *Env) ViewsError(err error) error {
	cause, ok := errors.AsType[*core.TransportError](err)
	if !ok {
		return NamingError(err, e.Nodes)
	}
	code, hint := ClassifyUnreachable(cause, "--secret-file", hintReach)
	return Fail(code, Unreachable(strings.Join(e.Nodes, ","), cause), hint)
}

// NodeProxy returns the options for connections to nodes.
func (e *Env) NodeProxy() (core.ProxyOptions, error) { return e.SecurityFor(e.Nodes).ProxyOptions() }

// ObjectProxy returns the options for connections to object servers, which must not see the secret.
func (e *Env) ObjectProxy() (core.ProxyOptions, error) {
	opts, err := e.NodeProxy()
	return WithoutSecret(opts), err
}

// WithNodeProxy runs f with the options for connections to nodes, and a context that ends after --timeout.
func (e *Env) WithNodeProxy(cmd *cobra.Command, f func(ctx context.Context, proxy core.ProxyOptions) error) error {
	ctx, cancel, err := e.Context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	proxy, err := e.NodeProxy()
	if err != nil {
		return err
	}
	return NamingError(f(ctx, proxy), e.Nodes)
}

// IsJSON reports whether -o json was given.
func (e *Env) IsJSON() bool { return e.Output == "json" }

// LookupError is [NamingError] for nodes that a URI may have named.
func (e *Env) LookupError(err error, nodes []string) error {
	reworded := NamingError(err, nodes)
	gotNoCredentials := e.SecurityFor(nodes) != &e.Security
	if f, ok := errors.AsType[*Failure](reworded); ok && gotNoCredentials && IsHandshakeFailure(RootCause(err)) {
		f.Hint = "while a context is in use, only its own nodes get credentials: name these with --ns"
	}
	return reworded
}
