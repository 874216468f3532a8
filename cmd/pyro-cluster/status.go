package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func newClusterStatus(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Check the health of the cluster, and suggest fixes",
		Long: `status queries all nodes, and works without a quorum. It reports the leader, how many nodes the cluster can afford to lose,
and each problem with its fix. Problems include stuck objects, topics and subscriptions: see docs/operate/monitoring.md.

The exit code is 0 if the cluster is healthy, 1 if something needs an operator's attention, and 3 if there is no quorum.
Without a quorum, writes and linearizable reads fail.

"pyro-cluster status" and "pyro-cluster cluster status" are the same command.`,
		Example: "  pyro-cluster cluster status\n  pyro-cluster cluster status -o json",
		Args:    env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				rows, noQuorum := nodeHealth(ctx, c)
				if rows == nil {
					return noQuorum
				}
				s := diagnosis.Assemble(ctx, c, rows, noQuorum == nil)
				if err := e.Print(cmd.OutOrStdout(), s, func(w io.Writer) { printStatus(w, s, rows) }); err != nil || s.OK {
					return err
				}
				code := env.ExitFailed
				if s.MayFail < 0 {
					code = env.ExitUnreachable
				}
				return env.Fail(code, errors.New(s.Summary), "")
			})
		},
	}
}

// settledChecks is the age in seconds at which a leader's checks have waited out the grace periods of calls and services.
const settledChecks = 60

func printStatus(w io.Writer, s *diagnosis.Status, rows []diagnosis.Node) {
	if s.OK {
		fmt.Fprintln(w, s.Summary)
		for _, r := range rows {
			if r.ID == s.Leader && r.ChecksSeconds > 0 && r.ChecksSeconds < settledChecks {
				fmt.Fprintf(w, "This leader's checks began %d s ago, and some problems take a minute to show.\n", r.ChecksSeconds)
			}
		}
	}
	for _, p := range s.Causes() {
		fmt.Fprintf(w, "%s.\n    %s.\n", env.OneLine(p.What), env.OneLine(p.Do))
	}
	for _, note := range s.Notes {
		fmt.Fprintln(w, env.OneLine(note)+".")
	}
}
