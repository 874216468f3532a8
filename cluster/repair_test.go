package cluster

import (
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// TestBackupRepairsDespiteSilence has a node lack events when its idle connections for repairs have
// been dropped.  One request timeout of this profile is longer than a backup waits.
func TestBackupRepairsDespiteSilence(t *testing.T) {
	t.Parallel()
	for _, hung := range []int{0, 1, 2} { // 0 is no node
		t.Run(fmt.Sprint("hung=", hung), func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				nodes := newCluster(t, 3, func(_ int, o *Options) { o.timing, o.Profile = nil, ProfileWAN })
				n, network := nodes[0], netOf(t).sim
				apply(t, n, fsm.Command{Kind: fsm.KindPutTopic, Name: "news"})
				publish(t, n, "news", "one")
				waitServing(t, nodes...)
				held, err := n.Hold(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer held.Release()
				for _, other := range nodes[1:] {
					if _, err := n.copies.Get(t.Context(), other.Address(), other.ID()); err != nil {
						t.Fatal(err)
					}
					network.Forget(between(n, other))
				}
				if hung != 0 {
					defer network.Cut(between(n, nodes[hung]))()
				}
				if err := os.RemoveAll(filesOf(n, "news")); err != nil {
					t.Fatal(err)
				}
				if lost, err := held.WriteEvents(io.Discard); err != nil || lost != nil {
					t.Errorf("got lost %v, %v, want a complete backup", lost, err)
				}
			})
		})
	}
}
