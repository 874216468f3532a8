package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func newClusterDrain(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "drain NODE",
		Short: "Mark a node as not ready, before maintenance",
		Long: `drain makes a node report that it is not ready, so that load balancers and broadcast lookups choose other nodes.  NODE is a host, a name or an id.
The node gives up leadership, but it still votes and still serves the clients that stay connected.

The node stays drained until you run "pyro-cluster cluster undrain" or it restarts.  The last ready node cannot be drained.`,
		Example: "  pyro-cluster cluster drain n2",
		Args:    env.Exactly("NODE"),
		RunE:    func(cmd *cobra.Command, args []string) error { return drain(e, cmd, "drain", args[0]) },
	}
}

func newClusterUndrain(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "undrain NODE",
		Short:   "Put a drained node back into service",
		Example: "  pyro-cluster cluster undrain n2",
		Args:    env.Exactly("NODE"),
		RunE:    func(cmd *cobra.Command, args []string) error { return drain(e, cmd, "undrain", args[0]) },
	}
}

// drain calls the method "drain" or "undrain" at the node itself.
func drain(e *env.Env, cmd *cobra.Command, method, node string) error {
	return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
		// Views waits for every node, so a frozen one would use up the time of the call below.
		asking, cancel := context.WithTimeout(ctx, e.Timeout/2)
		defer cancel()
		views, err := c.Views(asking)
		if err != nil {
			return e.ViewsError(err)
		}
		nodes := diagnosis.Merge(views)
		i := diagnosis.Find(diagnosis.Infos(nodes), node)
		if i < 0 {
			return fmt.Errorf("%w: %q", naming.ErrUnknownNode, node)
		}
		target := nodes[i]
		// Whether the target is ready does not matter: it may only be waiting for an election.
		isOtherReady := func(n diagnosis.Node) bool { return n.Ready && n.ID != target.ID }
		if method == "drain" && !target.IsDrained() && !slices.ContainsFunc(nodes, isOtherReady) {
			return env.Fail(env.ExitFailed, errors.New("no other node is ready"), `see "pyro-cluster status"`)
		}
		if target.PyroAddress == "" {
			return env.Fail(env.ExitUnreachable, fmt.Errorf("%s has not published its address yet", node), "try again")
		}
		opts, err := e.NodeProxy()
		if err != nil {
			return err
		}
		// The id keeps a node that has taken over the target's address from draining itself.
		err = callAdmin(ctx, target.PyroAddress, opts, method, target.ID)
		if errors.Is(err, python.PermissionError) {
			// A local node may permit the call, and forward it to the target.
			if local := localNodes(ctx, c.Addresses()); len(local) > 0 {
				if again := callAdmin(ctx, local[0], opts, method, target.ID); again == nil || errors.Is(again, python.ValueError) {
					err = again
				}
			}
		}
		switch {
		case env.IsUnanswered(err):
			code, hint := env.ClassifyUnreachable(err, "--secret-file", "check that it runs")
			return env.Fail(code, env.Unreachable(node, err), hint)
		case errors.Is(err, python.ValueError) && sharesAddress(nodes, target):
			return env.Fail(env.ExitFailed, fmt.Errorf("another node has the address of %s too: %w", node, err), `see "pyro-cluster status"`)
		case err != nil:
			return err
		}
		return e.Print(cmd.OutOrStdout(), map[string]string{method + "ed": node}, func(w io.Writer) { escape.Fprintf(w, "%sed %s\n", method, node) })
	})
}

// sharesAddress reports whether another node has published the same address for clients as target.
func sharesAddress(nodes []diagnosis.Node, target diagnosis.Node) bool {
	return slices.ContainsFunc(nodes, func(n diagnosis.Node) bool { return n.PyroAddress == target.PyroAddress && n.ID != target.ID })
}

func callAdmin(ctx context.Context, address string, opts core.ProxyOptions, method string, args ...any) error {
	uri, err := python.ParseURI("PYRO:" + naming.AdminID + "@" + address)
	if err != nil {
		return err
	}
	admin := core.NewProxy(uri, opts)
	defer admin.Close()
	return admin.Call(ctx, method, nil, args...)
}
