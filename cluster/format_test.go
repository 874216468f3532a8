package cluster

import (
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

func TestHoldFormat(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const previous = fsm.Format - 1
		nodes := newCluster(t, 3, func(_ int, o *Options) { o.format = new(uint8(previous)) })
		restart := func(i int, hold bool) {
			nodes[i].Close()
			nodes[i].opts.format, nodes[i].opts.HoldFormat = nil, hold // it still works at the previous format
			nodes[i] = reopen(t, nodes[i])
			waitServing(t, nodes...)
		}
		wantHeld := func(when string) {
			t.Helper()
			for _, n := range nodes {
				eventually(t, "a transfer", func() error { return n.TransferLeadership(t.Context(), n.ID()) })
				time.Sleep(10 * time.Second)
				if got := n.LocalView().Format(); got != previous {
					t.Fatalf("%s: got format %d, want %d", when, got, previous)
				}
			}
		}
		for i := range nodes {
			restart(i, true)
		}
		wantHeld("all nodes hold it")
		restart(0, false)
		restart(1, false)
		wantHeld("one node holds it")

		joining := testOptions(t, freeAddresses(t, 1)[0], 0, []string{nodes[0].Address()})
		joining.HoldFormat, joining.minFormat = true, new(uint8(previous))
		nodes = append(nodes, open(t, joining))
		waitServing(t, nodes...)
		restart(2, false)
		wantHeld("a new node holds it")

		restart(3, false)
		waitFormat(t, nodes)
	})
}

func TestNewClusterHoldsTheNewestFormat(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3, func(_ int, o *Options) { o.HoldFormat, o.minFormat = true, new(uint8(fsm.Format-1)) })
		if got := nodes[0].LocalView().Format(); got != fsm.Format {
			t.Errorf("got format %d, want %d", got, fsm.Format)
		}
	})
}
