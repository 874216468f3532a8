package cluster

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A leader sends an entry while its own disk writes it, and commits it only
// after that.  A leader without other voters has nobody to send it to.
func TestCommitWaitsForLeadersDisk(t *testing.T) {
	t.Parallel()
	eachStore(t, testCommitWaitsForLeadersDisk)
}

func testCommitWaitsForLeadersDisk(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				nodes, hang := newStuckCluster(t, size, patient)
				leader := leaderOf(t, nodes...)
				register(t, leader, "before")
				entry := leader.raft.LastIndex() + 1
				free := hang(leader)
				applied := make(chan error, 1)
				go func() {
					_, err := leader.Apply(t.Context(), fsm.Command{Kind: fsm.KindNoop})
					applied <- err
				}()
				eventually(t, "the leader writes the entry, and the others have it", func() error {
					for _, n := range others(nodes, leader) {
						if n.raft.LastIndex() < entry {
							return errors.New("a follower lacks it")
						}
					}
					if leader.disk.Log.Writing.Elapsed() == 0 {
						return errors.New("no write")
					}
					return nil
				})
				for range 50 { // each takes a round of messages, which follow the answers to the entry
					mustSee(t, leader, "before")
				}
				if pending := leader.disk.Log.Background.Last(); pending > 0 {
					entry = min(entry, pending) // an earlier one, if that was answered before it was written
				}
				if got := leader.raft.CommitIndex(); got >= entry && leader.raft.State() == raft.Leader {
					t.Errorf("entry %d is committed, and the leader does not have it on its disk", got)
				}
				free()
				if err := <-applied; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// Raft hears nothing of a write in the background that fails.  The leader stops all the same,
// though no further write comes.
func TestLeadersOnlyWriteFails(t *testing.T) {
	t.Parallel()
	eachStore(t, func(t *testing.T) {
		simulate(t, func(t *testing.T) {
			broken := make([]atomic.Bool, 3)
			nodes := newQuietCluster(t, 3, func(i int, o *Options) {
				o.disk = func(s storage.Backend) storage.Backend { return &faultyDisk{s, &broken[i]} }
			})
			leader := leaderOf(t, nodes...)
			register(t, leader, "before")
			broken[slices.Index(nodes, leader)].Store(true)
			rest := others(nodes, leader)
			register(t, rest[0], "meanwhile")
			if err := ended(t, leader); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("the leader stopped with %v, want %v", err, syscall.ENOSPC)
			}
			mustSee(t, rest[1], "meanwhile")
		})
	})
}
