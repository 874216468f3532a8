package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// oldFormat is the format of the data in these tests.
const oldFormat = fsm.MinFormat - 2

func newOldCluster(t *testing.T) []*Node {
	return newCluster(t, 3, func(_ int, o *Options) { o.format = new(uint8(oldFormat)) })
}

// upgraded starts a node that was closed with this version.
func upgraded(t *testing.T, n *Node) *Node {
	n.opts.format, n.opts.minFormat = nil, nil
	return reopen(t, n)
}

// wantGated waits until a node is unready because of blocker, and checks that its services get nowhere.
func wantGated(t *testing.T, n, blocker *Node, advice string) {
	t.Helper()
	check := func(err error) error {
		if !errors.Is(err, ErrOldFormat) || !strings.Contains(err.Error(), blocker.ID()) || !strings.Contains(err.Error(), advice) {
			return fmt.Errorf("got %v, want %v with node %s and %q", err, ErrOldFormat, blocker.ID(), advice)
		}
		return nil
	}
	eventually(t, "the reason", func() error { return check(n.Ready(t.Context())) })
	_, err := n.Gated().Apply(t.Context(), fsm.Command{Kind: fsm.KindRegister, Name: "refused", URI: "PYRO:o@h:1"})
	if err := check(err); err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, _, err := n.Gated().Lead(ctx); err == nil || n.Gated().IsLeader() {
		t.Errorf("node %s leads for its services", n.ID())
	}
	v, err := n.View(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := v.Entry("refused"); ok || v.Format() != oldFormat {
		t.Errorf("got format %d and the refused name: %v; want format %d without it", v.Format(), ok, oldFormat)
	}
}

func TestGateOpensWhenAbsentMemberIsRemoved(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newOldCluster(t)
		for _, n := range nodes {
			n.Close()
		}
		absent := nodes[2]
		nodes = []*Node{upgraded(t, nodes[0]), upgraded(t, nodes[1])}
		for _, n := range nodes {
			wantGated(t, n, absent, "cluster remove "+absent.ID())
		}

		if err := nodes[0].RemoveMember(t.Context(), absent.ID()); err != nil {
			t.Fatal(err)
		}
		waitServing(t, nodes...)
		r, err := nodes[1].Gated().Apply(t.Context(), fsm.Command{Kind: fsm.KindAddTopic, Name: "news"})
		if err != nil || r.Code != fsm.OK {
			t.Errorf("after the removal: got %+v, %v", r, err)
		}
		if _, _, err := leaderOf(t, nodes...).Gated().Lead(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A node that is upgraded too early must not keep the others from serving.
func TestGatedLeaderYields(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newOldCluster(t)
		nodes[0].Close()
		nodes[0] = upgraded(t, nodes[0])
		wantGated(t, nodes[0], nodes[1], "upgrade it")

		eventually(t, "a transfer", func() error { return nodes[1].TransferLeadership(t.Context(), nodes[0].ID()) })
		time.Sleep(10 * time.Second)
		if leader := leaderOf(t, nodes...); leader == nodes[0] {
			t.Error("the node that serves nobody still leads")
		}
	})
}

func TestHeldClusterRisesToMinFormat(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const minFormat = oldFormat + 1 // below the newest, as after the next change of format
		nodes := newOldCluster(t)
		for i, n := range nodes {
			n.Close()
			n.opts.format, n.opts.minFormat, n.opts.HoldFormat = nil, new(uint8(minFormat)), true
			nodes[i] = reopen(t, n)
		}
		waitServing(t, nodes...)
		time.Sleep(10 * time.Second)
		if got := nodes[0].LocalView().Format(); got != minFormat {
			t.Errorf("got format %d, want %d", got, minFormat)
		}
	})
}
