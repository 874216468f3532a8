package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/loadtest"
)

func newLoadtestCounter(e *env.Env) *cobra.Command {
	var opts loadtest.CounterOptions
	cmd := &cobra.Command{
		Use: "counter", Short: "Serve a replica of the counter; loadtest run starts it", Hidden: true, Args: env.Exactly(),
		Example: "  pyro-cluster loadtest counter --port 7000",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var f serveFlags
			if err := f.secure(&e.Security); err != nil {
				return err
			}
			opts.Nodes, opts.TLS, opts.Names = e.Nodes, f.opts.TLS, f.opts.Names
			return loadtest.ServeCounter(cmd.Context(), opts, func(uri python.URI) { fmt.Fprintln(cmd.OutOrStdout(), "serving", uri) })
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&opts.Port, "port", 0, "TCP port on 127.0.0.1; 0 picks a free port")
	flags.StringVar(&opts.Advertise, "advertise", "", "`host:port` at which clients reach the server, if it differs from the listening address")
	flags.BoolVar(&opts.Primary, "primary", false, "use primary mode: one replica runs the calls, and the others get its state")
	flags.IntVar(&opts.PaddingBytes, "padding", 0, "`bytes` of padding to add to the state")
	return env.Without(cmd, "output", "timeout")
}
