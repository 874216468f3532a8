package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/client/probes"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/servant"
	"github.com/pyro-cluster/pyro-cluster/loadtest"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// serveFlags are the flags of an object server.
type serveFlags struct {
	opts     servant.Options
	alone    bool
	httpPort int
	mode     string // replication mode of the counter; empty for the stateless server
}

func newLoadtestServe(e *env.Env) *cobra.Command {
	f := &serveFlags{}
	cmd := &cobra.Command{
		Use:     "serve",
		Aliases: []string{"targets"},
		Short:   "Serve the object that load test workloads call",
		Long: `serve runs a test server. It joins an object group, so that "loadtest run PYRONAME:GROUP" calls it, and shuts down gracefully on SIGTERM.
Start one for each replica.

--tls-ca enables TLS for connections to the nodes. With --tls-cert and --tls-key, the server also serves its own clients over TLS.`,
		Example: `  pyro-cluster loadtest serve --group loadtest --ns n1:9090,n2:9090,n3:9090 --host 10.0.0.5 --ledger /var/tmp/ledger
  pyro-cluster loadtest serve --alone --port 7000`,
		Args: env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := refusal(f.check(e.Nodes), f.secure(&e.Security)); err != nil {
				return err
			}
			defer env.AsService(cmd)()
			f.opts.Intercept = e.Traces.Serve()
			return f.serve(cmd, e.Nodes)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.opts.Group, "group", "", "object `group` to join")
	flags.Var(env.Choice(&f.mode, "active", "primary"), "replicated", "serve a replicated counter in this mode, which keeps the ledger in its state.  Test it with \"loadtest run PYRONAME:GROUP --replicated\"")
	flags.BoolVar(&f.alone, "alone", false, "serve without a name server")
	flags.StringVar(&f.opts.Member, "member", "", "member `id` in the group; a restart with the same id replaces the old member (default: a new one)")
	flags.StringVar(&f.opts.Host, "host", "localhost", "`host` to bind and to advertise")
	flags.IntVar(&f.opts.Port, "port", 0, "TCP port; 0 picks a free port")
	flags.StringVar(&f.opts.Advertise, "advertise", "", "`host[:port]` at which clients reach the server, if it differs from --host")
	flags.StringVar(&f.opts.Ledger, "ledger", "", "append the id of every call to this `file` before running it, so that a load test can count duplicated and lost calls.  Give a restarted server the same file.  It survives a kill, but not a power cut")
	flags.StringSliceVar(&f.opts.Ledgers, "ledgers", nil, "ledger `files` of all group members, which must all run on this machine.  The server reads these files to tell a client whether a call ran on another member.  Has no effect without --answers and --ledger")
	flags.StringVar(&f.opts.Answers, "answers", "", "`directory` for the reply cache, shared by the servers on one machine, so that each call runs only once (for \"loadtest run --contract once\")")
	flags.IntVar(&f.httpPort, "http-port", 0, "TCP port for /livez and /readyz; 0 turns it off.  The server is ready once it has joined the group")
	return env.Without(cmd, "output", "timeout")
}

func (f *serveFlags) check(nodes []string) error {
	if !f.alone {
		f.opts.Nodes = nodes
	}
	var errs []error
	switch {
	case f.alone && (f.opts.Group != "" || f.opts.Member != ""):
		errs = append(errs, env.UsageError(errors.New("--alone excludes --group and --member"), "leave it out to join a group"))
	case !f.alone && f.opts.Group == "":
		errs = append(errs, env.UsageError(errors.New("no --group"), "name the object group to join, or serve without a name server with --alone"))
	}
	if f.mode != "" && (f.alone || f.opts.Ledger != "" || len(f.opts.Ledgers) > 0 || f.opts.Answers != "") {
		errs = append(errs, env.UsageError(errors.New("--replicated excludes --alone, --ledger, --ledgers and --answers"), "the cluster stores the counter and its ledger"))
	}
	if f.opts.Port < 0 || f.opts.Port > 65535 {
		errs = append(errs, env.UsageError(fmt.Errorf("--port is %d", f.opts.Port), "give a port from 0 to 65535"))
	}
	if f.httpPort < 0 || f.httpPort > 65535 {
		errs = append(errs, env.UsageError(fmt.Errorf("--http-port is %d", f.httpPort), "give a port from 0 to 65535"))
	}
	return errors.Join(errs...)
}

// secure configures TLS for serving the object, if there is a certificate, and for connecting to the
// nodes.
func (f *serveFlags) secure(s *env.Security) (err error) {
	if !f.alone {
		if f.opts.Names, err = s.ProxyOptions(); err != nil {
			return err
		}
	}
	if err := s.Check(); err != nil || s.Cert == "" {
		return err
	}
	files, err := env.TLSFiles("--tls-cert and --tls-key", certs.Options{Cert: s.Cert, Key: s.Key, CA: s.CA})
	if err != nil {
		return err
	}
	// The guard of a replica needs a client's certificate only if the nodes require one.
	f.opts.TLS = &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		config := files.Config().Clone()
		config.ClientAuth = min(config.ClientAuth, tls.VerifyClientCertIfGiven)
		return config, nil
	}}
	return nil
}

func (f *serveFlags) serve(cmd *cobra.Command, nodes []string) error {
	ctx := cmd.Context()
	var joined atomic.Bool
	if f.httpPort != 0 {
		ln, err := net.Listen("tcp", join(f.opts.Host, f.httpPort))
		if err != nil {
			return env.BindError(err, "--http-port")
		}
		defer probes.Serve(ln, func() error {
			if !joined.Load() || ctx.Err() != nil {
				return errors.New("not in the group")
			}
			return nil
		}, nil)()
	}
	serve := servant.Serve
	if f.mode != "" {
		serve = f.serveCounter
	}
	err := serve(ctx, f.opts, func(uri python.URI) {
		joined.Store(true)
		fmt.Fprintln(cmd.OutOrStdout(), "serving", uri)
	})
	return env.BindError(env.NamingError(err, nodes), "--port")
}

// serveCounter is [servant.Serve] for the replicated counter.
func (f *serveFlags) serveCounter(ctx context.Context, o servant.Options, ready func(python.URI)) error {
	return loadtest.ServeCounterAs(ctx, o.Group, replica.Options{
		Primary: f.mode == "primary",
		Address: join(o.Host, o.Port),
		Daemon:  core.DaemonOptions{Advertise: o.Advertise, TLS: o.TLS},
		Object:  expose.Options{Intercept: o.Intercept},
		Group:   &naming.JoinOptions{Member: o.Member},
		Nodes:   o.Nodes,
		Client:  naming.ClientOptions{Proxy: o.Names},
		Ready:   func(uris map[string]python.URI) { ready(uris[o.Group]) },
	})
}
