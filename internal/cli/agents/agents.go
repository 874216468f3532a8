// Package agents has the command "agent" and its subcommands.
package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/agents"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const help = `agent sends programs to other machines.  These programs, called agents, do their work there and then move on by themselves, taking their
results with them.

An agent is a WebAssembly module.  It cannot access anything on its host except the objects that its signer allows it to call.  If a host
crashes, the agent resumes on another host from its last saved state.  See docs/go/agents.md.`

// Command returns the command "agent".
func Command(e *env.Env) *cobra.Command {
	return env.NewGroup("agent", "Run mobile agents: WebAssembly programs that move between machines", help,
		newHost(e), newKeygen(e), newSign(e), newSend(e), newList(e), newWhere(e), newCall(e),
		newTakeBack(e, "recall", "End an agent after its current visit, and print its state", `recall ends an agent once it has finished its current visit to a host, and prints its state.  The state is kept for a day.`, agents.Client.Recall),
		newTakeBack(e, "end", "End an agent immediately", `end stops an agent wherever it is, prints its last saved state, and deletes the agent.`, agents.Client.End),
		newRun(e))
}

func newKeygen(e *env.Env) *cobra.Command {
	return env.Without(&cobra.Command{
		Use:   "keygen NAME",
		Short: "Generate a key for signing agents",
		Long: `keygen writes a private key to NAME.key, and the public key, as one line, to NAME.pub.  Add that line to the file that you pass to
"agent host --signers".  Anyone who has the private key can send agents under this name.`,
		Example: "  pyro-cluster agent keygen joe",
		Args:    env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := agents.NewKey(args[0])
			if err != nil || strings.ContainsAny(args[0], `/\`) {
				return env.UsageError(cmp.Or(err, fmt.Errorf("%q is no name for a file", args[0])), "give a name such as joe")
			}
			private, err := key.MarshalText()
			if err != nil {
				return err
			}
			if err := writeNew(args[0]+".key", private, 0o600); err != nil {
				return err
			}
			if err := writeNew(args[0]+".pub", []byte(key.Line()), 0o644); err != nil {
				return err
			}
			escape.Fprintf(cmd.OutOrStdout(), "wrote %s.key, which only you should have, and %s.pub\n", args[0], args[0])
			return nil
		},
	}, "ns", "output", "timeout")
}

// writeNew creates a file, and fails if it exists.
func writeNew(path string, data []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// signing are the flags of commands that sign modules.
type signing struct {
	key string
	may []string
}

func (s *signing) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.key, "key", "", "`file` with a private key from \"agent keygen\"")
	cmd.Flags().StringSliceVar(&s.may, "may", nil, "permissions of the agent, as `call:NAME.METHOD,...`; * matches any text")
}

// readModule returns a signed module.
func readModule(path string, s *signing) ([]byte, error) {
	module, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if s.key == "" {
		if len(s.may) > 0 || !agents.IsSigned(module) {
			return nil, env.UsageError(errors.New("--key is missing"), `hosts take signed modules: make a key with "pyro-cluster agent keygen"`)
		}
		return module, nil
	}
	text, err := textfile.ReadCredentials(s.key)
	if err != nil {
		return nil, err
	}
	var key agents.Key
	if err := key.UnmarshalText(text); err != nil {
		return nil, env.UsageError(fmt.Errorf("--key %s: %w", s.key, err), `give a file that "pyro-cluster agent keygen" has made`)
	}
	signed, err := agents.Sign(module, key, s.may...)
	if err != nil {
		return nil, env.UsageError(fmt.Errorf("%s: %w", path, err), `write --may as call:stock.*, and build modules with GOOS=wasip1 GOARCH=wasm`)
	}
	return signed, nil
}

func newSign(e *env.Env) *cobra.Command {
	var s signing
	var out string
	cmd := &cobra.Command{
		Use:   "sign MODULE",
		Short: "Sign a module, so that other programs can send it",
		Long: `sign writes a signed copy of a module.  The signature includes the agent's permissions.  Any program can then send the signed file to a
host without having the key, by passing the file's contents to the host's send method.`,
		Example: "  pyro-cluster agent sign counter.wasm --key joe.key --may 'call:stock.*' --out counter.signed.wasm",
		Args:    env.Exactly("MODULE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if s.key == "" || out == "" {
				return env.UsageError(errors.New("--key or --out is missing"), "say with which key to sign, and where to write the signed module")
			}
			signed, err := readModule(args[0], &s)
			if err != nil {
				return err
			}
			return os.WriteFile(out, signed, 0o644)
		},
	}
	s.add(cmd)
	cmd.Flags().StringVar(&out, "out", "", "write the signed module to this `file`")
	return env.Without(cmd, "ns", "output", "timeout")
}

func newSend(e *env.Env) *cobra.Command {
	var s signing
	var to, state, id string
	cmd := &cobra.Command{
		Use:   "send MODULE --to HOST",
		Short: "Send an agent to a host",
		Long:  `send signs a module, unless it is already signed, and starts it as an agent on a host.  It prints the agent's id.`,
		Example: `  GOOS=wasip1 GOARCH=wasm go build -o counter.wasm ./counter
  pyro-cluster agent send counter.wasm --to PYRONAME:site.a --key joe.key --may 'call:stock.*' --state '{"Left": ["site.b"]}'`,
		Args: env.Exactly("MODULE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if to == "" {
				return env.UsageError(errors.New("--to is missing"), `say which host gets the agent: "pyro-cluster ns yplookup agents:host" lists them`)
			}
			module, err := readModule(args[0], &s)
			if err != nil {
				return err
			}
			var with any
			if state != "" {
				with = env.JSONValue(state)
			}
			return withAgents(e, cmd, func(ctx context.Context, c agents.Client) error {
				id, err := c.Send(ctx, strings.TrimPrefix(to, "PYRONAME:"), module, with, id)
				if err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), map[string]string{"sent": id}, func(w io.Writer) { escape.Fprintln(w, id) })
			})
		},
	}
	s.add(cmd)
	cmd.Flags().StringVar(&to, "to", "", "`name` of the host")
	cmd.Flags().StringVar(&state, "state", "", "initial state of the agent, as `JSON`")
	cmd.Flags().StringVar(&id, "id", "", "`id` of the agent (default: a new one)")
	return cmd
}

// withAgents runs f with a client for agents.
func withAgents(e *env.Env, cmd *cobra.Command, f func(ctx context.Context, c agents.Client) error) error {
	proxy, err := e.ObjectProxy()
	if err != nil {
		return err
	}
	proxyFor := func(host python.URI) (core.ProxyOptions, error) { return hostProxy(e, host) }
	return e.WithClient(cmd, func(ctx context.Context, names *naming.Client) error {
		return f(ctx, agents.Client{Names: names, Proxy: proxy, ProxyFor: proxyFor})
	})
}

// hostProxy returns the options for connections to an agent host.
func hostProxy(e *env.Env, host python.URI) (core.ProxyOptions, error) {
	opts, err := e.NodeProxy()
	if err != nil {
		return opts, err
	}
	if opts, err = authn.ForServer(opts, host); err != nil {
		return opts, env.UsageError(fmt.Errorf("--secret-file: %w", err), "agent hosts need a secret with 16 bytes or more after the name")
	}
	return opts, nil
}

func newList(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the agents and their locations",
		Example: "  pyro-cluster agent list",
		Args:    env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withAgents(e, cmd, func(ctx context.Context, c agents.Client) error {
				all, err := c.All(ctx)
				if err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), append([]agents.Agent{}, all...), func(w io.Writer) { writeTable(w, all...) })
			})
		},
	}
}

func writeTable(w io.Writer, all ...agents.Agent) {
	env.Row(w, "AGENT", "AT", "STATUS", "STEP", "SIGNER", "SAVED", "REASON")
	for _, a := range all {
		env.Row(w, env.Printable(a.ID), env.Printable(a.At), a.Status, a.Step, env.Printable(a.Signer), a.Saved.Format(time.DateTime), env.Printable(a.Reason))
	}
}

func newWhere(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "where AGENT",
		Short:   "Show the location and status of an agent",
		Example: "  pyro-cluster agent where k3jx2a6p7qrs",
		Args:    env.Exactly("AGENT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withAgents(e, cmd, func(ctx context.Context, c agents.Client) error {
				a, err := c.Find(ctx, args[0])
				if err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), a, func(w io.Writer) { writeTable(w, a) })
			})
		},
	}
}

func newCall(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "call AGENT METHOD [ARG...]",
		Short:   "Call a method of an agent",
		Long:    `call waits until the agent accepts calls, calls the method, and prints the result.  Arguments that are not valid JSON are sent as strings.`,
		Example: "  pyro-cluster agent call k3jx2a6p7qrs total",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return env.UsageError(errors.New("want an AGENT and a METHOD"), env.SeeHelp(cmd))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			var values []any
			for _, arg := range args[2:] {
				values = append(values, env.JSONValue(arg))
			}
			return withAgents(e, cmd, func(ctx context.Context, c agents.Client) error {
				var result any
				if err := c.Call(ctx, args[0], args[1], &result, values...); err != nil {
					return err
				}
				return e.PrintResult(ctx, cmd.OutOrStdout(), result)
			})
		},
	}
}

func newTakeBack(e *env.Env, use, short, long string, f func(agents.Client, context.Context, string, any) error) *cobra.Command {
	return &cobra.Command{
		Use:     use + " AGENT",
		Short:   short,
		Long:    long,
		Example: fmt.Sprintf("  pyro-cluster agent %s k3jx2a6p7qrs", use),
		Args:    env.Exactly("AGENT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withAgents(e, cmd, func(ctx context.Context, c agents.Client) error {
				var state any
				if err := f(c, ctx, args[0], &state); err != nil {
					return err
				}
				return e.PrintResult(ctx, cmd.OutOrStdout(), state)
			})
		},
	}
}
