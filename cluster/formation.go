package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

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
}

// Formation asks the nodes of [Options].Join that are no members of this node's cluster.  It needs
// no quorum, and takes up to two seconds.
func (n *Node) Formation(ctx context.Context) Formation {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	servers := n.members.servers()
	if n.disk.Dir.Identity().Cluster != "" || len(servers) > 0 {
		return Formation{Foreign: n.foreign(ctx, servers)}
	}
	f := Formation{Forming: true, Found: 1, Expected: n.opts.Expect}
	for _, other := range n.bootstrapper.discover(ctx) {
		if other.cluster != "" {
			f.Expected = 0
		} else if other.expect == uint64(n.opts.Expect) {
			f.Found++
		}
	}
	return f
}

// foreign returns the addresses of Join whose nodes refuse this one's cluster id.
func (n *Node) foreign(ctx context.Context, members []raft.Server) (found []string) {
	isMember := func(address string) bool {
		return slices.ContainsFunc(members, func(s raft.Server) bool { return string(s.Address) == address })
	}
	targets := map[string]bool{}
	for _, address := range n.opts.Join {
		if address != n.self.Address && !isMember(address) {
			targets[address] = true
		}
	}
	var mu sync.Mutex // guards found
	forEach(targets, func(name string) {
		for _, address := range n.port.Resolve(ctx, name) {
			conn, _, err := n.port.Connect(ctx, transport.KindProbe, address, "")
			if err == nil {
				conn.Close()
			} else if errors.Is(err, ErrWrongCluster) {
				mu.Lock()
				found = append(found, address)
				mu.Unlock()
			}
		}
	})
	slices.Sort(found)
	return slices.Compact(found)
}
