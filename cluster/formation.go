package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// Formation is the progress of bootstrapping: how far the nodes of [Options].Join are from being
// one cluster.
type Formation struct {
	// Forming says that this node is in no cluster yet.  Found is then the number of new nodes with
	// the same Expect that it reaches, itself included.  Expected is [Options].Expect, or 0 if the
	// node waits to join a cluster that exists.
	Forming         bool
	Found, Expected int
	// Foreign are the addresses of Join at which nodes of other clusters answer, sorted.
	Foreign []string
	// Awaited is the id of a cluster that this node has begun to join, if none of its members answers.
	// The node forms no other cluster until its data directory is emptied.
	Awaited string
}

// Formation asks the nodes of [Options].Join that are no members of this node's cluster.  It needs
// no quorum, and takes up to two seconds.
func (n *Node) Formation(ctx context.Context) Formation {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	id := n.disk.Dir.Identity()
	if id.Cluster != "" || len(n.members.servers()) > 0 {
		return Formation{Foreign: n.foreign(ctx)}
	}
	f := Formation{Forming: true, Found: 1, Expected: n.opts.Expect, Awaited: awaitedCluster(id)}
	for _, other := range n.peers.discover(ctx) {
		if other.cluster != "" {
			f.Expected, f.Awaited = 0, ""
		} else if other.expect == uint64(n.opts.Expect) && !isPromisedElsewhere(other, id) {
			f.Found++
		}
	}
	return f
}

// foreign returns the addresses of Join whose nodes refuse this one's cluster id.
func (n *Node) foreign(ctx context.Context) (found []string) {
	strangers := slices.DeleteFunc(n.peers.distinct(), func(p peer) bool { return p.ID != "" })
	var mu sync.Mutex // guards found
	n.peers.visit(ctx, strangers, func(p peer) {
		conn, _, err := n.port.Connect(ctx, transport.KindProbe, p.Address, "")
		if err == nil {
			conn.Close()
		} else if errors.Is(err, ErrWrongCluster) {
			mu.Lock()
			found = append(found, p.Address)
			mu.Unlock()
		}
	})
	slices.Sort(found)
	return found
}
