package cluster

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Raft's configuration keeps the old addresses of two nodes that have swapped theirs.
func TestEmptyDiskAfterSwappedAddresses(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		for _, leaderForgets := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d nodes, the leader forgets: %t", size, leaderForgets), func(t *testing.T) {
				simulate(t, func(t *testing.T) { checkEmptyDiskAfterSwap(t, size, leaderForgets) })
			})
		}
	}
}

func checkEmptyDiskAfterSwap(t *testing.T, size int, leaderForgets bool) {
	nodes := newCluster(t, size)
	swapAddresses(t, nodes)
	waitServing(t, nodes...)
	lost, healthy, witness := nodes[0], nodes[1], nodes[2]
	eventually(t, "the new addresses are in the log", func() error {
		for _, n := range nodes {
			published, _ := witness.LocalView().Node(n.ID())
			if published.RaftAddress != n.Address() {
				return fmt.Errorf("got %s, want %s", published.RaftAddress, n.Address())
			}
		}
		return nil
	})

	lost.Close()
	if leaderForgets { // as it does at a restart
		for _, n := range nodes[1:] {
			n.members.learn(peer{lost.ID(), healthy.Address()})
		}
	}
	o := lost.opts
	o.DataDir = t.TempDir()
	fresh := open(t, o)
	eventually(t, "the new node has a vote", func() error { return isVoter(witness, fresh.ID()) })
	if err := isVoter(witness, healthy.ID()); err != nil {
		t.Errorf("the healthy node: %v", err)
	}
	if isVoter(witness, lost.ID()) == nil {
		t.Error("the node whose disk was lost is still a voter")
	}
}

func TestFormatRisesAfterSwappedAddresses(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3, func(_ int, o *Options) { o.format = new(uint8(fsm.Format - 1)) })
		for _, n := range nodes {
			n.Close()
			n.opts.format = nil
		}
		swapAddresses(t, nodes)
		nodes[2] = reopen(t, nodes[2])
		waitFormat(t, nodes)
	})
}

func TestPromotionAfterSwappedAddresses(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newQuietCluster(t, 3)
		leader := leaderOf(t, nodes...)
		followers := others(nodes, leader)
		id := followers[0].ID()
		if err := leader.raft.DemoteVoter(raft.ServerID(id), 0, limit).Error(); err != nil {
			t.Fatal(err)
		}
		swapAddresses(t, followers)
		eventually(t, "the nonvoter has a vote", func() error { return isVoter(leader, id) })
	})
}

// swapAddresses starts each of the first two nodes again at the address of the other.
func swapAddresses(t *testing.T, nodes []*Node) {
	t.Helper()
	addresses := []string{nodes[1].Address(), nodes[0].Address()}
	nodes[0].Close()
	nodes[1].Close()
	for i, address := range addresses {
		o := nodes[i].opts
		o.Listen, o.Advertise = address, ""
		nodes[i] = open(t, o)
	}
}
