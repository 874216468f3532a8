package monitor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestFullDiskSaysHowMuchToFree(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		full := newFakeNode(t, "n2")
		full.stats = cluster.Stats{State: "follower", DiskFreeBytes: 118<<20 + 1, DiskWantedBytes: 200<<20 + 1}
		leader := newFakeNode(t, "n1")
		leader.peers = map[string]*Monitor{"n2": full.run()}
		for _, id := range []string{"n2", "n3"} { // n3 does not answer
			leader.do(fsm.Command{Kind: fsm.KindPutNode, Node: fsm.Node{ID: id}}, fsm.Command{Kind: fsm.KindDiskFull, Node: fsm.Node{ID: id}})
		}
		m := leader.run()
		time.Sleep(period)

		const want = "n2 has 118 MiB free, and needs 83 MiB more, because it keeps 201 MiB in reserve.  Free disk space there"
		if got := m.Local(); len(got) != 1 || !strings.HasPrefix(got[0].Do, want) {
			t.Errorf("got %+v, want the advice %q", got, want)
		}
	})
}
