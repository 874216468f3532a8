package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
)

func newKeeper(e *env.Env) *cobra.Command {
	var host string
	var port int
	cmd := &cobra.Command{
		Use:   "keeper DIR",
		Short: "Tell clients which of their calls ran before a Go server crashed",
		Long: `keeper serves the reply cache that the object servers on this machine store in DIR (AnswerOptions in Go). When one of
these servers crashes or hangs, its clients ask the keeper which of their calls ran, and get the replies. Other servers
that use the same DIR answer these requests too, so you only need a keeper for a server that is alone on its machine.
Put the keeper's address in AnswerOptions.Keeper.`,
		Example: `  pyro-cluster keeper /dev/shm/bank --host 10.0.0.5 --port 7070`,
		Args:    env.Exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			defer env.AsService(cmd)()
			opts := core.DaemonOptions{Answers: core.AnswerOptions{Dir: args[0]}, Advertise: "localhost"}
			if err := e.Security.Protect("", &opts); err != nil {
				return err
			}
			if opts.ValidateHandshake != nil {
				machine, _ := os.Hostname() // without it, the other names still work
				opts.ValidateHandshake = authn.OrServerToken(opts.ValidateHandshake, host, machine)
			}
			d, err := core.Listen(join(host, port), opts)
			if err != nil {
				return env.BindError(err, "--port")
			}
			fmt.Fprintln(cmd.OutOrStdout(), "serving", d.Addr())
			if err := d.Serve(cmd.Context()); cmd.Context().Err() == nil {
				return err
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&host, "host", "localhost", "`host` to bind")
	cmd.Flags().IntVar(&port, "port", 7070, "TCP port; 0 picks a free port")
	return env.Without(cmd, "ns", "output", "timeout")
}
