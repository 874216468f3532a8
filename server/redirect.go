package server

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	// redirectGrace is the time that clients get to connect after a lookup has sent them here.
	redirectGrace = 500 * time.Millisecond
	// redirectPoll is how often a stopping node checks the node to which it sends its clients.
	redirectPoll = 100 * time.Millisecond
	// idleHealthTimeout is how long a silent node can delay the stop of a follower that expects no client.
	idleHealthTimeout = 100 * time.Millisecond
)

// redirectClients makes the lookups of a stopping node return another one, until ctx ends.  It returns
// after a wait for the clients that were sent here just before, which would get an error if nobody listened.
func (n *Node) redirectClients(ctx context.Context, group *services) {
	timeout := idleHealthTimeout
	if n.expectsClients() || n.raft.Load().IsLeader() {
		timeout = readyTimeout
	}
	first := n.redirect(ctx, timeout, "")
	// The other node may stop too while this one waits for its work.
	group.Go(func() {
		for current := first; deadline.Sleep(ctx, redirectPoll); {
			current = n.redirect(ctx, readyTimeout, current)
		}
	})
	if first != "" && n.expectsClients() {
		deadline.Sleep(ctx, redirectGrace)
	}
}

// redirect chooses the node that lookups return, and returns its id.  If there is no other, they return
// this one, and the id is empty.
func (n *Node) redirect(ctx context.Context, timeout time.Duration, current string) string {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	raft := n.raft.Load()
	other := substitute(raft.ID(), current, raft.Health(ctx))
	uri, err := python.ParseURI("PYRO:" + naming.ObjectID + "@" + other.PyroAddress)
	if other.ID == "" || err != nil {
		n.names.Redirect(n.uri)
		return ""
	}
	n.names.Redirect(uri)
	return other.ID
}

// expectsClients reports whether a client may be about to connect because of a lookup at this node.
func (n *Node) expectsClients() bool {
	return len(n.cfg.Route) > 0 || time.Since(n.names.LastReferral()) < redirectGrace
}

// substitute returns the node that takes new clients in place of self, or the zero value.  It prefers a
// ready node, but a drained one serves them too.  The current choice stays until it stops, since no node
// is ready during an election.
func substitute(self, current string, nodes []cluster.Health) cluster.Health {
	var kept, ready, drained []cluster.Health
	for _, h := range nodes {
		switch {
		case h.ID == self || h.PyroAddress == "":
		case h.ID == current && h.Alive && h.Reason != stageStopping:
			kept = append(kept, h)
		case h.Ready:
			ready = append(ready, h)
		case isDrained(h):
			drained = append(drained, h)
		}
	}
	candidates := slices.Concat(kept, ready, drained)
	if len(candidates) == 0 {
		return cluster.Health{}
	}
	return candidates[0]
}
