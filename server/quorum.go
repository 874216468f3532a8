package server

import (
	"context"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
)

const (
	quorumPoll = 250 * time.Millisecond // least time between two checks of the other nodes
	// quorumLostAfter is how long a node must have had no leader to conclude that there is no quorum
	// to protect.  It is longer than an election.
	quorumLostAfter = 10 * time.Second
	// dnsCacheTime is how long clients may still get the old address of a node that has moved.  The DNS of
	// Kubernetes caches for 30 s, and takes a moment to learn of a new pod.
	dnsCacheTime = 35 * time.Second
	// replacementGap is how long the leader may take to add a node with a new disk, after it has removed
	// the old one.
	replacementGap = 3 * time.Second
)

// awaitQuorum delays a shutdown while the quorum depends on this node, for at most
// [Config].QuorumWait.  Meanwhile the node works like a drained one.
//
// The node announces that it is stopping before its final check.  If two nodes decide at the same
// time, at least one then sees the other.  In the reverse order, both could stop and lose the
// quorum.
func (n *Node) awaitQuorum(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.QuorumWait)
	defer cancel()
	defer context.AfterFunc(n.aborted, cancel)()
	defer n.setStage(stageStopping)
	raft := n.raft.Load()
	needed := func() bool { return quorumNeeds(raft.ID(), settledHealth(ctx, raft.Health)) }
	if !needed() {
		return
	}
	n.log.Warn("the shutdown waits until the other nodes have a quorum without this one", "at_most", n.cfg.QuorumWait.String())
	for hadQuorum := time.Now(); raft.Err() == nil && time.Since(hadQuorum) < quorumLostAfter; {
		n.setStage(diagnosis.AwaitsQuorum)
		if !deadline.Sleep(ctx, quorumPoll+rand.N(quorumPoll)) {
			break
		}
		if !needed() {
			n.setStage(stageStopping)
			if !needed() {
				n.log.Info("the shutdown continues")
				return
			}
		}
		checking, cancel := context.WithTimeout(ctx, readyTimeout)
		if raft.Ready(checking) == nil {
			hadQuorum = time.Now()
		}
		cancel()
	}
	n.log.Warn("the shutdown continues, although the other nodes have no quorum")
}

// settledHealth returns the health of all members.  A cluster of three has two members for a moment
// while a disk is replaced, and would pass for one that never waits.  So two must stay two for a while.
func settledHealth(ctx context.Context, health func(context.Context) []cluster.Health) []cluster.Health {
	nodes := health(ctx)
	settled := time.Now().Add(replacementGap)
	for len(nodes) == 2 && time.Now().Before(settled) && deadline.Sleep(ctx, quorumPoll) {
		nodes = health(ctx)
	}
	return nodes
}

// quorumNeeds reports whether the node self should keep running for the sake of the quorum.  It need
// not in a cluster that can never spare a node, or whose running nodes were all told to stop.  A
// nonvoter counts for both, since it is about to vote, as when it fills a new disk.
//
// A node that has just moved does not count yet.  Otherwise a rolling update could replace all nodes
// before a client has learned the new address of any.
func quorumNeeds(self string, nodes []cluster.Health) bool {
	var votes bool
	var voters, alive, stopping, working int // voters includes self; the other counts do not
	for _, h := range nodes {
		if h.Voter {
			voters++
		}
		if h.ID == self {
			votes = h.Voter
			continue
		}
		if h.Alive {
			alive++
		}
		if h.Reason == stageStopping || h.Reason == diagnosis.AwaitsQuorum {
			stopping++
		}
		if h.Voter && (h.Ready || isDrained(h)) && time.Since(h.MovedAt) >= dnsCacheTime {
			working++
		}
	}
	allStop := alive > 0 && stopping == alive
	return votes && len(nodes) > 2 && working <= voters/2 && !allStop
}

// isDrained reports whether a node works, and is unready only because an operator has drained it.
func isDrained(h cluster.Health) bool {
	return h.Follows != "" && strings.HasPrefix(h.Reason, diagnosis.Drained)
}
