package cluster

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// setElection changes for how long raft itself waits for a leader.
func setElection(t *testing.T, d time.Duration, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		c := n.raft.ReloadableConfig()
		c.HeartbeatTimeout, c.ElectionTimeout = d, d
		if err := n.raft.ReloadConfig(c); err != nil {
			t.Fatal(err)
		}
	}
}

// The leader is gone, and raft would wait for an hour: its followers replace it.
func TestLeaderReplaced(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name string
		end  func(*Node, *wire)
	}{
		{"its process has ended", func(leader *Node, _ *wire) { leader.Close() }},
		{"it is silent, and its port takes connections", func(leader *Node, w *wire) { w.cut(leader) }},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				wires := make([]wire, 3)
				nodes := newCluster(t, 3, func(i int, o *Options) { o.cut = wires[i].down.Load })
				leader := leaderOf(t, nodes...)
				rest := others(nodes, leader)
				term := leader.raft.CurrentTerm()
				setElection(t, time.Hour, rest...)
				test.end(leader, &wires[slices.Index(nodes, leader)])
				eventually(t, "an election", func() error {
					if rest[0].raft.CurrentTerm() == term && rest[1].raft.CurrentTerm() == term {
						return fmt.Errorf("still term %d", term)
					}
					return nil
				})
				setElection(t, quick.election, rest...) // the busy machine may need another one
				register(t, rest[0], "after")
				mustSee(t, rest[1], "after")
			})
		})
	}
}

// A follower that alone misses its leader deposes nobody.
func TestLeaderMissedByOne(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newQuietCluster(t, 3)
		leader := leaderOf(t, nodes...)
		term := leader.raft.CurrentTerm()
		for _, n := range others(nodes, leader) {
			n.detector.replace(t.Context(), n.watch.current(), "test")
			if n.raft.State() != raft.Follower {
				t.Errorf("node %s, which alone misses the leader: got %v, want that it follows", n.ID(), n.raft.State())
			}
		}
		register(t, leader, "after")
		if got := leader.raft.CurrentTerm(); got != term || !leader.IsLeader() {
			t.Errorf("after two followers missed the leader, one after the other: got term %d, want %d", got, term)
		}
	})
}

// Nodes that were started later do not stand for election against a leader that they have not heard
// of yet.
func TestFirstLeaderStays(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for _, n := range newQuietCluster(t, 3) {
			answer, err := n.detector.handleMissing(t.Context(), binary.AppendUvarint(transport.AppendString(nil, ""), 1))
			var c claim
			if err == nil {
				err = c.parse(answer)
			}
			if best := (claim{term: math.MaxInt64, index: math.MaxInt64}); err != nil || !c.beats(best) {
				t.Errorf("node %s, which knows a leader: got %+v, %v, want that it beats every candidate", n.ID(), c, err)
			}
		}
	})
}

func TestClaims(t *testing.T) {
	t.Parallel()
	ordered := []claim{ // from the best to the worst
		{id: "c", term: 3, index: 7}, {id: "a", term: 2, index: 9}, {id: "b", term: 2, index: 9}, {id: "a", term: 2, index: 8},
	}
	for i, a := range ordered {
		for j, b := range ordered {
			if got := a.beats(b); got != (i < j) {
				t.Errorf("%+v beats %+v: got %t", a, b, got)
			}
		}
	}
}
