package main

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/loadtest/servant"
)

// serveFlags are the flags of an object server.
type serveFlags struct {
	opts     servant.Options
	alone    bool
	httpPort int
}

func newLoadtestServe(g *globals) *cobra.Command {
	f := &serveFlags{}
	cmd := &cobra.Command{
		Use:     "serve",
		Aliases: []string{"targets"},
		Short:   "Serve the object that load test workloads call",
		Long: `serve is an object server for load tests: it joins the object group, so that "loadtest run PYRONAME:GROUP" calls it, and on SIGTERM leaves it and
finishes the calls under way. Start as many as there are to be replicas, on as many machines.

With --ledger it writes the id of every call to a file before it runs the call. Then a run can tell how many calls ran twice or were lost, also when
servers were killed; a server that is started again has to be given the same file.

With --tls-ca it connects to the nodes by TLS; with --tls-cert and --tls-key, too, it serves by TLS.

With --http-port it answers /livez, and /readyz, which is well while the server is in the group.`,
		Example: `  pyro-cluster loadtest serve --group loadtest --ns n1:9090,n2:9090,n3:9090 --host 10.0.0.5 --ledger /var/tmp/ledger
  pyro-cluster loadtest serve --alone --port 7000`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := refusal(f.check(g.nodes), f.secure(&g.secure)); err != nil {
				return err
			}
			defer asService(cmd)()
			f.opts.Intercept = g.traces.Serve()
			return f.serve(cmd, g.nodes)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.opts.Group, "group", "", "object `group` to join")
	flags.BoolVar(&f.alone, "alone", false, "serve without a name server")
	flags.StringVar(&f.opts.Member, "member", "", "`id` in the group; the same after a restart takes the old one's place (default: a new one)")
	flags.StringVar(&f.opts.Host, "host", "localhost", "`host` to bind and to advertise")
	flags.IntVar(&f.opts.Port, "port", 0, "TCP port; 0 picks one")
	flags.StringVar(&f.opts.Advertise, "advertise", "", "`host[:port]` under which clients reach it, if not --host")
	flags.StringVar(&f.opts.Ledger, "ledger", "", "`file` for the ids of calls")
	flags.StringSliceVar(&f.opts.Ledgers, "ledgers", nil, "`files` of all members of the group, if they run on this machine: with --answers, each tells what became of the others' calls")
	flags.StringVar(&f.opts.Answers, "answers", "", "`directory` for kept answers, which servers of one machine share: calls run once (loadtest run --contract once)")
	flags.IntVar(&f.httpPort, "http-port", 0, "TCP port for /livez and /readyz; 0 turns it off")
	return without(cmd, "output", "timeout")
}

func (f *serveFlags) check(nodes []string) error {
	if !f.alone {
		f.opts.Nodes = nodes
	}
	var errs []error
	switch {
	case f.alone && (f.opts.Group != "" || f.opts.Member != ""):
		errs = append(errs, usageError(errors.New("--alone excludes --group and --member"), "leave it out to join a group"))
	case !f.alone && f.opts.Group == "":
		errs = append(errs, usageError(errors.New("no --group"), "name the object group to join, or serve without a name server with --alone"))
	}
	if f.opts.Port < 0 || f.opts.Port > 65535 {
		errs = append(errs, usageError(fmt.Errorf("--port is %d", f.opts.Port), "give a port from 0 to 65535"))
	}
	if f.httpPort < 0 || f.httpPort > 65535 {
		errs = append(errs, usageError(fmt.Errorf("--http-port is %d", f.httpPort), "give a port from 0 to 65535"))
	}
	return errors.Join(errs...)
}

// secure configures TLS for serving the object, if there is a certificate, and for connecting to the
// nodes.
func (f *serveFlags) secure(s *security) (err error) {
	if !f.alone {
		if f.opts.Names, err = s.client(); err != nil {
			return err
		}
	}
	if err := s.check(); err != nil || s.cert == "" {
		return err
	}
	files, err := tlsFiles("--tls-cert and --tls-key", certs.Options{Cert: s.cert, Key: s.key})
	if err == nil {
		f.opts.TLS = files.Server()
	}
	return err
}

func (f *serveFlags) serve(cmd *cobra.Command, nodes []string) error {
	ctx := cmd.Context()
	var joined atomic.Bool
	if f.httpPort != 0 {
		ln, err := net.Listen("tcp", join(f.opts.Host, f.httpPort))
		if err != nil {
			return bindError(err, "--http-port")
		}
		defer serveProbes(ln, func() error {
			if !joined.Load() || ctx.Err() != nil {
				return errors.New("not in the group")
			}
			return nil
		})()
	}
	err := servant.Serve(ctx, f.opts, func(uri python.URI) {
		joined.Store(true)
		fmt.Fprintln(cmd.OutOrStdout(), "serving", uri)
	})
	return bindError(namingError(err, nodes), "--port")
}
