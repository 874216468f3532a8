package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/replicate"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/sidecar"
	"github.com/pyro-cluster/pyro-cluster/internal/client/probes"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

type sidecarFlags struct {
	httpHost     string // set by serverURI
	state        []string
	ttl          time.Duration
	httpPort     int
	overwrite    bool
	newContract  bool
	drainTimeout time.Duration
}

func newSidecar(e *env.Env) *cobra.Command {
	var f sidecarFlags
	cmd := &cobra.Command{
		Use:   "sidecar NAME URI",
		Short: "Add an unmodified Pyro server to a group or a replicated object",
		Long: `sidecar runs next to the server at URI.  Once the server and the nodes respond, it adds the server to the group NAME with a lease.  When the sidecar is
stopped, it removes the server from the group, so stop the sidecar before the server.  In the host part of URI, {ip} is replaced with the address in the
environment variable POD_IP.  The address is written with dashes, such as 10-0-0-7, as in the DNS name of a Kubernetes pod.

With --state, NAME is a replicated object in primary mode, and the group is called NAME.members.  The first sidecar creates the object from its server's
state.  Each later sidecar overwrites its own server's state with the object's.  To avoid losing data, the sidecar stays unready instead if its
server seems to have data of its own, which means that its state is larger than the state that the object was created with.  --overwrite turns
this check off.

With --state, the sidecar also waits for its server's running calls at shutdown.  To change the object later, use "pyro-cluster replicate".

/readyz returns 200 while the nodes can reach the server and, with --state, the server is in sync.  Otherwise it returns 503 with the reason, which is also logged.`,
		Example: `  pyro-cluster sidecar greeter PYRO:greeter@10.0.0.7:7000 --http-port 8080
  pyro-cluster sidecar bank PYRO:bank@10.0.0.7:7000 --state get_state,set_state`,
		Args: env.Exactly("NAME", "URI"),
		RunE: func(cmd *cobra.Command, args []string) error {
			uri, err := f.serverURI(args[1], e.Machine.Variables[serveenv.PodIP])
			if err != nil {
				return err
			}
			if err := f.check(cmd, args[0], uri); err != nil {
				return err
			}
			defer env.AsService(cmd)()
			e.Log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
			return e.WithClient(cmd, func(_ context.Context, c *naming.Client) error { return f.run(cmd, e, c, args[0], uri) })
		},
	}
	cmd.Flags().StringSliceVar(&f.state, "state", nil, "make NAME a replicated object; `GET,SET` are the methods that get and set its state")
	cmd.Flags().DurationVar(&f.ttl, "ttl", 10*time.Second, "TTL of the lease: if the sidecar dies, the server is removed after this long")
	cmd.Flags().IntVar(&f.httpPort, "http-port", 0, "TCP port for /livez and /readyz, on the host of URI; 0 disables them")
	cmd.Flags().BoolVar(&f.newContract, "new-contract", false, "join even if the group's members declare different contracts")
	cmd.Flags().BoolVar(&f.overwrite, "overwrite", false, "with --state: join even if the server has data of its own; that data is lost")
	cmd.Flags().DurationVar(&f.drainTimeout, "drain-timeout", 20*time.Second, "with --state: how long to wait for the server's running calls when the sidecar is stopped")
	return env.Without(cmd, "output")
}

// serverURI parses the argument URI, and expands {ip} in its host.
func (f *sidecarFlags) serverURI(arg, podIP string) (python.URI, error) {
	uri, err := env.ParseURI(arg)
	if err != nil {
		return uri, err
	}
	expanded, err := serveenv.ExpandIP(uri.Host, podIP)
	if err != nil {
		return uri, env.UsageError(fmt.Errorf("URI is %s: %w", arg, err), "set "+serveenv.PodIP)
	}
	f.httpHost = uri.Host
	if expanded != uri.Host {
		f.httpHost = podIP // The pod's name may not resolve yet.
	}
	uri.Host = expanded
	return uri, nil
}

func (f *sidecarFlags) check(cmd *cobra.Command, name string, uri python.URI) error {
	switch {
	case name == "" || strings.ContainsAny(name, "@ "):
		return env.UsageError(fmt.Errorf("NAME is %q", name), "give a name without spaces and @")
	case uri.Protocol != python.ProtocolObject || uri.Host == "" || net.ParseIP(uri.Host).IsUnspecified():
		return env.UsageError(fmt.Errorf("URI is %s", uri), "give PYRO:object@host:port, with a host that the nodes can reach")
	case cmd.Flags().Changed("state") && (len(f.state) != 2 || slices.Contains(f.state, "")):
		return env.UsageError(fmt.Errorf("--state is %q", strings.Join(f.state, ",")), "name the method that returns the state and the one that sets it: --state get_state,set_state")
	case len(f.state) == 0 && (f.overwrite || cmd.Flags().Changed("drain-timeout")):
		return env.UsageError(errors.New("--overwrite and --drain-timeout are for a replicated object"), "add --state, or leave them out")
	case len(f.state) > 0 && f.newContract && env.Origin(cmd.Flags().Lookup("new-contract")) != env.NewContractVariable:
		// The variable is tolerated, because it may be set for a whole deployment.  It is harmless
		// here, since a replica is never refused for its contract.
		return env.UsageError(errors.New("--new-contract is for groups that are not replicated"), "leave it out")
	case f.drainTimeout <= 0:
		return env.UsageError(fmt.Errorf("--drain-timeout is %v", f.drainTimeout), "give a time above zero, such as 20s")
	case f.httpPort < 0 || f.httpPort > 65535:
		return env.UsageError(fmt.Errorf("--http-port is %d", f.httpPort), "give a port from 0 to 65535")
	}
	return checkTTL("ttl", f.ttl)
}

func (f *sidecarFlags) run(cmd *cobra.Command, e *env.Env, c *naming.Client, name string, uri python.URI) error {
	proxy, err := e.ObjectProxy()
	if err != nil {
		return err
	}
	s := &sidecar.Sidecar{Group: name, Server: uri, Proxy: proxy, Names: c, NewContract: f.newContract, TTL: f.ttl, Timeout: e.Timeout, Logger: e.Log}
	if len(f.state) == 2 {
		// The group needs another name than the object.  Otherwise clients would call the server
		// directly until the object exists.
		s.Group = name + namerules.SidecarGroupSuffix
		d := conductor.Definition{Get: f.state[0], Set: f.state[1], Mode: conductor.ModePrimary, Group: s.Group}
		s.Object = replicate.Member(e, cmd, c, name, d, uri)
		s.Get, s.Overwrite, s.DrainTimeout = d.Get, f.overwrite, f.drainTimeout
	}
	if f.httpPort != 0 {
		ln, err := net.Listen("tcp", join(f.httpHost, f.httpPort))
		if err != nil {
			return env.BindError(err, "--http-port")
		}
		defer probes.Serve(ln, s.Ready, nil)()
	}
	return s.Run(cmd.Context())
}
