package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	viewsTimeout    = 3 * time.Second        // limit for one poll; a node waits 2 s for a peer
	electionTimeout = 3 * time.Second        // how long to wait for a leader
	electionPause   = 100 * time.Millisecond // pause between polls
)

// listNodes prints the nodes and their health.  Problems go to standard error, below the table.
func listNodes(e *env.Env, cmd *cobra.Command) error {
	return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
		rows, noQuorum := nodeHealth(ctx, c)
		if rows == nil {
			return noQuorum
		}
		err := e.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
			env.Row(w, "ID", "NAME", "ROLE", "ALIVE", "READY", "LAG", "LEADER", "PYRO", "RAFT", "HTTP", "VERSION")
			for _, r := range rows {
				lag := any(r.Lag)
				if !r.Alive {
					lag = ""
				}
				env.Row(w, r.ID, r.Name, r.Role, r.Alive, r.Ready, lag, r.Leader, r.PyroAddress, r.RaftAddress, r.HTTPAddress, r.Version)
			}
		})
		if !e.IsJSON() { // the JSON fields already have this information
			for _, line := range diagnosis.Troubles(rows) {
				fmt.Fprintln(cmd.ErrOrStderr(), env.OneLine(line))
			}
		}
		return errors.Join(err, noQuorum)
	})
}

// nodeHealth polls all nodes until one is ready, and returns their merged views.  The error means that
// there is no quorum, or that no node answered.
func nodeHealth(ctx context.Context, c *naming.Client) ([]diagnosis.Node, error) {
	giveUp := time.Now().Add(electionTimeout)
	for {
		asking, cancel := context.WithTimeout(ctx, viewsTimeout)
		views, err := c.Views(asking)
		cancel()
		if err != nil {
			_, err := c.Nodes(ctx) // retries and fails like other commands
			if err != nil {
				return nil, err
			}
			continue
		}
		rows := diagnosis.Merge(views)
		if slices.ContainsFunc(rows, func(r diagnosis.Node) bool { return r.Ready }) {
			return rows, nil
		}
		select {
		case <-time.After(electionPause):
		case <-ctx.Done():
		}
		if ctx.Err() != nil || time.Now().After(giveUp) {
			return rows, env.Fail(env.ExitUnreachable, errors.New("no node is ready"), "start nodes until a quorum runs")
		}
	}
}
