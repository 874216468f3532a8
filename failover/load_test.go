package failover

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
)

func TestOpenStreamsCountAsLoad(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		g.join("10.0.0.1", new(simWorker), core.DaemonOptions{})
		g.join("10.0.0.2", new(simWorker), core.DaemonOptions{})
		for _, plain := range []bool{false, true} {
			p := g.proxy(plain)
			for range 20 {
				var streams [2]*core.Stream
				var receipts [2]Receipt
				for i := range streams {
					g.must(p.Call(WithReceipt(t.Context(), &receipts[i]), "count", &streams[i], 10))
				}
				if receipts[0].Tries[0].Member == receipts[1].Tries[0].Member {
					t.Errorf("plain=%v: both streams went to one member", plain)
				}
				for _, s := range streams {
					g.must(s.Close(t.Context()))
				}
			}
		}
	})
}

func TestPolicySeesLargeGroupInOrder(t *testing.T) {
	t.Parallel()
	g := newFakeGroup()
	for i := range 100 {
		g.add(fmt.Sprintf("m%02d", i))
	}
	for subset, want := range map[int]int{0: 100, 20: 20} {
		var seen []Member
		p := g.proxy(t, Options{Subset: subset, Pick: func(members []Member) int {
			seen = slices.Clone(members)
			return 0
		}})
		if err := p.Call(t.Context(), "work", nil); err != nil {
			t.Fatal(err)
		}
		inOrder := slices.IsSortedFunc(seen, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
		if len(seen) != want || !inOrder {
			t.Errorf("Subset %d: the policy saw %d members, in order: %v", subset, len(seen), inOrder)
		}
	}
}
