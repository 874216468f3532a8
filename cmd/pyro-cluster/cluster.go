package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func newCluster(e *env.Env) *cobra.Command {
	return env.NewGroup("cluster", "Show and manage the nodes", "cluster shows and manages the nodes of the name server.",
		newClusterStatus(e), newClusterMembers(e), newClusterLeader(e), newClusterTransfer(e), newClusterDrain(e), newClusterUndrain(e), newClusterRemove(e), newClusterPage(e))
}

func newClusterMembers(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "members",
		Short: "List the nodes and their health",
		Long: `members queries every node, including nodes that it learns about from the others. It works without a quorum. The exit
code is 3 if no node is ready.

A node is ALIVE if it responds to this command or to another node. READY is the result of its /readyz. LAG is the number
of log entries by which it trails the most up-to-date node. LEADER is the node that it follows. Problems, and
disagreements between nodes, are printed to standard error. With -o json, the output includes each node's log store.`,
		Example: "  pyro-cluster cluster members\n  pyro-cluster cluster members -o json",
		Args:    env.Exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return listNodes(e, cmd) },
	}
}

func newClusterLeader(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "leader",
		Short:   "Print the host:port at which clients reach the leader",
		Example: "  pyro-cluster cluster leader --ns n1:9090,n2:9090,n3:9090",
		Args:    env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				leader, err := findLeader(ctx, c)
				if err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), leader, func(w io.Writer) { escape.Fprintln(w, leader.PyroAddress) })
			})
		},
	}
}

// findLeader polls until the leader has published its address, which in a new cluster happens after the
// election.
func findLeader(ctx context.Context, c *naming.Client) (naming.NodeInfo, error) {
	for {
		nodes, err := c.Nodes(ctx)
		if err != nil {
			return naming.NodeInfo{}, err
		}
		for _, n := range nodes {
			if n.Role == naming.RoleLeader && n.PyroAddress != "" {
				return n, nil
			}
		}
		select {
		case <-ctx.Done():
			return naming.NodeInfo{}, env.Fail(env.ExitUnreachable, errors.New("there is no leader now"), "check that a quorum of the nodes runs")
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func newClusterTransfer(e *env.Env) *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:   "transfer",
		Short: "Transfer leadership to another node",
		Example: `  pyro-cluster cluster transfer
  pyro-cluster cluster transfer --to n-7e537397`,
		Args: env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				if err := c.TransferLeadership(ctx, to); err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), map[string]bool{"ok": true}, func(w io.Writer) { fmt.Fprintln(w, "leadership handed over") })
			})
		},
	}
	cmd.Flags().StringVar(&to, "to", "", "`id`, name or host of the new leader (default: the voter that is most up to date)")
	return cmd
}

func newClusterRemove(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from the cluster permanently",
		Long: `remove removes a node from the cluster. NODE is a host, a name or an id. If the node is running, it stops. Its id is never
accepted again, so it can only rejoin with an empty data directory. The removal is refused if the cluster would lose its quorum.

A running node first hands its stock Pyro listeners over, and delivers the events that it has queued for them. If that takes
longer than --timeout, repeat the command.`,
		Example: "  pyro-cluster cluster remove n-7e537397",
		Args:    env.Exactly("NODE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				if err := c.RemoveNode(ctx, args[0]); err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), map[string]string{"removed": args[0]}, func(w io.Writer) { escape.Fprintf(w, "removed %s\n", args[0]) })
			})
			if f, ok := errors.AsType[*env.Failure](err); ok && errors.Is(err, context.DeadlineExceeded) {
				f.Hint += ".  The removal also waits while the node delivers queued events to listeners, so repeat it, or stop that node first"
			}
			return err
		},
	}
}

func newClusterPage(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "page",
		Short: "Print a sign-in link for the web UI of a node",
		Long: `page prints a single-use link to the web UI of the node that answers the command. Whoever opens the link within two
minutes is signed in with your permissions.`,
		Example: "  pyro-cluster cluster page\n  pyro-cluster cluster page --ns n2:9090",
		Args:    env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				url, err := c.SignIn(ctx)
				if err != nil {
					return err
				}
				return e.Print(cmd.OutOrStdout(), map[string]string{"url": url}, func(w io.Writer) { escape.Fprintln(w, url) })
			})
		},
	}
}
