package agents

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/agents"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func newHost(e *env.Env) *cobra.Command {
	var signers, host, clientCA string
	var port, memory int
	var opts agents.Options
	cmd := &cobra.Command{
		Use:   "host NAME --signers FILE",
		Short: "Run agents that others send to this machine",
		Long: `host accepts agents that are signed with a key listed in the --signers file, and runs them.  When the host is stopped, other hosts take
over its agents.  If the nodes require a secret, the host also requires one from its clients, and asks the nodes to verify it.

The agents run in a separate process, which yields the CPU to other processes if an agent computes for a long time.  An agent that exceeds a
limit is terminated, and "agent where" shows which limit it exceeded.`,
		Example: `  pyro-cluster agent host site.a --signers signers.txt
  pyro-cluster agent host site.b --signers signers.txt --host 10.0.0.7 --port 7080 --may 'call:stock.*'`,
		Args: env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := textfile.ReadCredentials(signers)
			if err != nil {
				return env.UsageError(fmt.Errorf("--signers: %w", err), `name a file with the lines of those who may send agents, which "agent keygen" makes`)
			}
			if opts.Signers, err = agents.ParseSigners(string(text)); err != nil {
				return env.UsageError(fmt.Errorf("--signers %s: %w", signers, err), `give lines that "agent keygen" makes`)
			}
			if opts.TTL < time.Second || opts.Time <= 0 || memory <= 0 {
				return env.UsageError(errors.New("--ttl, --max-time or --max-memory is too small"), "give at least a second, and more than nothing of the others")
			}
			defer env.AsService(cmd)()
			opts.Memory = memory << 20
			opts.Runner = runner
			opts.Logger = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
			return serveHost(e, cmd, args[0], net.JoinHostPort(host, strconv.Itoa(port)), clientCA, opts)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&signers, "signers", "", "`file` with the public keys of everyone who may send agents, one per line")
	flags.StringSliceVar(&opts.May, "may", nil, "restrict agents on this host to these permissions: `call:NAME.METHOD,...` (default: whatever their signers allow)")
	flags.StringVar(&host, "host", "localhost", "`host` to bind and advertise")
	flags.IntVar(&port, "port", 0, "TCP port; 0 picks a free port")
	flags.StringVar(&clientCA, "tls-client-ca", "", "accept only clients whose certificate is signed by a CA in this PEM `file`")
	flags.DurationVar(&opts.TTL, "ttl", 5*time.Second, "if this host crashes, how long other hosts wait before they take over its agents")
	flags.IntVar(&memory, "max-memory", 64, "memory limit for each running agent, in `MiB`")
	flags.DurationVar(&opts.Time, "max-time", 10*time.Second, "maximum CPU time of an agent per visit")
	flags.IntVar(&opts.Calls, "max-calls", 1000, "maximum `number` of calls that an agent can make per visit")
	flags.IntVar(&opts.Visits, "max-visits", 200, "maximum `number` of visits per second by the agents of one signer")
	flags.IntVar(&opts.PerSigner, "max-agents", 1000, "maximum `number` of agents accepted from one signer")
	return env.Without(cmd, "output")
}

// serveHost serves a host until the command is stopped.
func serveHost(e *env.Env, cmd *cobra.Command, name, address, clientCA string, opts agents.Options) (err error) {
	proxy, err := e.ObjectProxy()
	if err != nil {
		return err
	}
	opts.Calling = failover.Options{Proxy: proxy}
	names, err := e.Client()
	if err != nil {
		return err
	}
	defer names.Close()
	topics, err := eventsClient(e)
	if err != nil {
		return err
	}
	defer topics.Close()
	host, err := agents.NewHost(name, names, topics, opts)
	if err != nil {
		return env.UsageError(err, "write --may as call:stock.*")
	}
	defer func() { err = errors.Join(err, host.Close()) }()
	var serving core.DaemonOptions
	// --secret-file has only the host's own secret.  The nodes verify those of its clients.
	if err := e.Security.OnlyTLS().Protect(clientCA, &serving); err != nil {
		return err
	}
	var d *core.Daemon
	if e.SecurityFor(e.Nodes).SecretFile != "" {
		serving.ValidateHandshake = authn.Delegate(names, func() python.URI { return d.URI(name) })
	}
	if d, err = core.Listen(address, serving); err != nil {
		return env.BindError(err, "--port")
	}
	guard, err := acl.Follow(cmd.Context(), names, acl.GuardOptions{Logger: opts.Logger})
	if err != nil {
		return errors.Join(err, d.Close())
	}
	if err := checkClientCA(cmd.Context(), names, clientCA); err != nil {
		return errors.Join(err, d.Close())
	}
	uri, err := d.Register(name, host.Object(), expose.Options{Intercept: guard.Intercept(name)})
	if err != nil {
		return errors.Join(err, d.Close())
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(context.WithoutCancel(cmd.Context())) }()
	escape.Fprintln(cmd.OutOrStdout(), "serving", uri)
	err = host.Run(cmd.Context(), uri)
	return errors.Join(err, d.Close(), <-served)
}

// eventsClient returns the client through which a host stores its agents.  The caller closes it.
func eventsClient(e *env.Env) (*events.Client, error) {
	proxy, err := e.NodeProxy()
	if err != nil {
		return nil, err
	}
	return events.NewClient(e.Nodes, events.ClientOptions{Proxy: proxy, FromLeader: true, SilenceTimeout: 300 * time.Millisecond})
}

// checkClientCA refuses a host that would admit callers without the certificate that the nodes require.
func checkClientCA(ctx context.Context, names *naming.Client, clientCA string) error {
	_, isRequired, err := names.RequiredCredentials(ctx)
	if isRequired && clientCA == "" {
		return env.UsageError(errors.New("the nodes require a client certificate, and this host would ask for none"), "give --tls-client-ca")
	}
	return err
}

// runner returns the process that runs the agents of a host: this program again.
func runner(ctx context.Context, socket string) *exec.Cmd {
	program, err := os.Executable()
	if err != nil {
		program = os.Args[0]
	}
	cmd := exec.CommandContext(ctx, program, "agent", "run", socket)
	cmd.Stderr = os.Stderr
	return cmd
}

// newRun returns the hidden command "agent run", which runner starts.
func newRun(e *env.Env) *cobra.Command {
	return env.Without(&cobra.Command{
		Use:     "run SOCKET",
		Short:   "Run the agents of a host",
		Example: "  pyro-cluster agent run /tmp/socket",
		Hidden:  true, // "agent host" starts it
		Args:    env.Exactly("SOCKET"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var cache string // directory for compiled modules, shared by this user's processes
			if dir, err := os.UserCacheDir(); err == nil {
				cache = filepath.Join(dir, "pyro-cluster", "agents")
			}
			// Only the host may stop this process.  A terminal's signals reach both processes, and
			// the host must stop its agents gracefully first.
			return agents.RunAgents(context.WithoutCancel(cmd.Context()), args[0], cache, cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}, "ns", "output", "timeout")
}
