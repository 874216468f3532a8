// Package agents has the command "agent" and its subcommands.
//
// This package is a part of the command pyro-cluster, and not a library.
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
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Program holds the dependencies that the main program supplies.
type Program struct {
	// Names and Topics return clients of the nodes that the flags name, and Proxy how to connect to
	// servers.
	Names  func() (*naming.Client, error)
	Topics func() (*events.Client, error)
	Proxy  func() (core.ProxyOptions, error)
	// HostProxy returns how to connect to a host.  HasSecret reports whether there is a secret for
	// the nodes.
	HostProxy func(host python.URI) (core.ProxyOptions, error)
	HasSecret func() bool
	// Serve applies the security flags to the daemon of a host.
	Serve func(clientCA string, opts *core.DaemonOptions) error
	// Ask runs f with a client and a context that ends after --timeout, and returns its error as
	// the program reports it.
	Ask func(cmd *cobra.Command, f func(ctx context.Context, c *naming.Client) error) error
	// Print writes value as JSON, or calls table for the human-readable form, with tabs between cells.
	Print func(w io.Writer, value any, table func(w io.Writer)) error
	// Row writes a line of such a table.
	Row func(w io.Writer, cells ...any)
	// Value parses a command-line argument, and Result prints the result of a call.
	Value  func(arg string) any
	Result func(ctx context.Context, w io.Writer, v any) error
	// Text returns a text without control characters.
	Text func(s string) string
	// Usage returns a usage error with a hint.  Bind adds the flag for the address to a failure to
	// listen.
	Usage func(err error, hint string) error
	Bind  func(err error, flag string) error
	// Exactly checks the number of arguments.  Without refuses global flags that mean nothing to a
	// command.
	Exactly func(names ...string) cobra.PositionalArgs
	Without func(cmd *cobra.Command, flags ...string) *cobra.Command
	// Service prepares a long-running command for the loss of its terminal.
	Service func(cmd *cobra.Command) (flush func())
}

// Commands returns the commands below "agent".
func Commands(p Program) []*cobra.Command {
	return []*cobra.Command{
		p.host(), p.keygen(), p.sign(), p.send(), p.list(), p.where(), p.call(),
		p.takeBack("recall", "End an agent after its current visit, and print its state", `recall ends an agent once it has finished its current visit to a host, and prints its state.  The state is kept for a day.`, agents.Client.Recall),
		p.takeBack("end", "End an agent immediately", `end stops an agent wherever it is, prints its last saved state, and deletes the agent.`, agents.Client.End),
		p.run(),
	}
}

func (p Program) keygen() *cobra.Command {
	return p.Without(&cobra.Command{
		Use:   "keygen NAME",
		Short: "Generate a key for signing agents",
		Long: `keygen writes a private key to NAME.key, and the public key, as one line, to NAME.pub.  Add that line to the file that you pass to
"agent host --signers".  Anyone who has the private key can send agents under this name.`,
		Example: "  pyro-cluster agent keygen joe",
		Args:    p.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := agents.NewKey(args[0])
			if err != nil || strings.ContainsAny(args[0], `/\`) {
				return p.Usage(cmp.Or(err, fmt.Errorf("%q is no name for a file", args[0])), "give a name such as joe")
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
			fmt.Fprintf(cmd.OutOrStdout(), "wrote %s.key, which only you should have, and %s.pub\n", args[0], args[0])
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

// read returns a signed module.
func (p Program) read(path string, s *signing) ([]byte, error) {
	module, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if s.key == "" {
		if len(s.may) > 0 || !agents.IsSigned(module) {
			return nil, p.Usage(errors.New("--key is missing"), `hosts take signed modules: make a key with "pyro-cluster agent keygen"`)
		}
		return module, nil
	}
	text, err := os.ReadFile(s.key)
	if err != nil {
		return nil, err
	}
	var key agents.Key
	if err := key.UnmarshalText(text); err != nil {
		return nil, p.Usage(fmt.Errorf("--key %s: %w", s.key, err), `give a file that "pyro-cluster agent keygen" has made`)
	}
	signed, err := agents.Sign(module, key, s.may...)
	if err != nil {
		return nil, p.Usage(fmt.Errorf("%s: %w", path, err), `write --may as call:stock.*, and build modules with GOOS=wasip1 GOARCH=wasm`)
	}
	return signed, nil
}

func (p Program) sign() *cobra.Command {
	var s signing
	var out string
	cmd := &cobra.Command{
		Use:   "sign MODULE",
		Short: "Sign a module, so that other programs can send it",
		Long: `sign writes a signed copy of a module.  The signature includes the agent's permissions.  Any program can then send the signed file to a
host without having the key, by passing the file's contents to the host's send method.`,
		Example: "  pyro-cluster agent sign counter.wasm --key joe.key --may 'call:stock.*' --out counter.signed.wasm",
		Args:    p.Exactly("MODULE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if s.key == "" || out == "" {
				return p.Usage(errors.New("--key or --out is missing"), "say with which key to sign, and where to write the signed module")
			}
			signed, err := p.read(args[0], &s)
			if err != nil {
				return err
			}
			return os.WriteFile(out, signed, 0o644)
		},
	}
	s.add(cmd)
	cmd.Flags().StringVar(&out, "out", "", "write the signed module to this `file`")
	return p.Without(cmd, "ns", "output", "timeout")
}

func (p Program) send() *cobra.Command {
	var s signing
	var to, state, id string
	cmd := &cobra.Command{
		Use:   "send MODULE --to HOST",
		Short: "Send an agent to a host",
		Long:  `send signs a module, unless it is already signed, and starts it as an agent on a host.  It prints the agent's id.`,
		Example: `  GOOS=wasip1 GOARCH=wasm go build -o counter.wasm ./counter
  pyro-cluster agent send counter.wasm --to PYRONAME:site.a --key joe.key --may 'call:stock.*' --state '{"Left": ["site.b"]}'`,
		Args: p.Exactly("MODULE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if to == "" {
				return p.Usage(errors.New("--to is missing"), `say which host gets the agent: "pyro-cluster ns yplookup agents:host" lists them`)
			}
			module, err := p.read(args[0], &s)
			if err != nil {
				return err
			}
			var with any
			if state != "" {
				with = p.Value(state)
			}
			return p.ask(cmd, func(ctx context.Context, c agents.Client) error {
				id, err := c.Send(ctx, strings.TrimPrefix(to, "PYRONAME:"), module, with, id)
				if err != nil {
					return err
				}
				return p.Print(cmd.OutOrStdout(), map[string]string{"sent": id}, func(w io.Writer) { fmt.Fprintln(w, id) })
			})
		},
	}
	s.add(cmd)
	cmd.Flags().StringVar(&to, "to", "", "`name` of the host")
	cmd.Flags().StringVar(&state, "state", "", "initial state of the agent, as `JSON`")
	cmd.Flags().StringVar(&id, "id", "", "`id` of the agent (default: a new one)")
	return cmd
}

// ask runs f with a client for agents.
func (p Program) ask(cmd *cobra.Command, f func(ctx context.Context, c agents.Client) error) error {
	proxy, err := p.Proxy()
	if err != nil {
		return err
	}
	return p.Ask(cmd, func(ctx context.Context, names *naming.Client) error {
		return f(ctx, agents.Client{Names: names, Proxy: proxy, ProxyFor: p.HostProxy})
	})
}

func (p Program) list() *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the agents and their locations",
		Example: "  pyro-cluster agent list",
		Args:    p.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return p.ask(cmd, func(ctx context.Context, c agents.Client) error {
				all, err := c.All(ctx)
				if err != nil {
					return err
				}
				return p.Print(cmd.OutOrStdout(), append([]agents.Agent{}, all...), func(w io.Writer) { p.table(w, all...) })
			})
		},
	}
}

func (p Program) table(w io.Writer, all ...agents.Agent) {
	p.Row(w, "AGENT", "AT", "STATUS", "STEP", "SIGNER", "SAVED", "REASON")
	for _, a := range all {
		p.Row(w, p.Text(a.ID), p.Text(a.At), a.Status, a.Step, p.Text(a.Signer), a.Saved.Format(time.DateTime), p.Text(a.Reason))
	}
}

func (p Program) where() *cobra.Command {
	return &cobra.Command{
		Use:     "where AGENT",
		Short:   "Show the location and status of an agent",
		Example: "  pyro-cluster agent where k3jx2a6p7qrs",
		Args:    p.Exactly("AGENT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.ask(cmd, func(ctx context.Context, c agents.Client) error {
				a, err := c.Find(ctx, args[0])
				if err != nil {
					return err
				}
				return p.Print(cmd.OutOrStdout(), a, func(w io.Writer) { p.table(w, a) })
			})
		},
	}
}

func (p Program) call() *cobra.Command {
	return &cobra.Command{
		Use:     "call AGENT METHOD [ARG...]",
		Short:   "Call a method of an agent",
		Long:    `call waits until the agent accepts calls, calls the method, and prints the result.  Arguments that are not valid JSON are sent as strings.`,
		Example: "  pyro-cluster agent call k3jx2a6p7qrs total",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return p.Usage(errors.New("want an AGENT and a METHOD"), fmt.Sprintf(`see "%s --help"`, cmd.CommandPath()))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			var values []any
			for _, arg := range args[2:] {
				values = append(values, p.Value(arg))
			}
			return p.ask(cmd, func(ctx context.Context, c agents.Client) error {
				var result any
				if err := c.Call(ctx, args[0], args[1], &result, values...); err != nil {
					return err
				}
				return p.Result(ctx, cmd.OutOrStdout(), result)
			})
		},
	}
}

func (p Program) takeBack(use, short, long string, f func(agents.Client, context.Context, string, any) error) *cobra.Command {
	return &cobra.Command{
		Use:     use + " AGENT",
		Short:   short,
		Long:    long,
		Example: fmt.Sprintf("  pyro-cluster agent %s k3jx2a6p7qrs", use),
		Args:    p.Exactly("AGENT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.ask(cmd, func(ctx context.Context, c agents.Client) error {
				var state any
				if err := f(c, ctx, args[0], &state); err != nil {
					return err
				}
				return p.Result(ctx, cmd.OutOrStdout(), state)
			})
		},
	}
}
