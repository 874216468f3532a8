package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A client that has written at one node reads its write at any other, if it names the revision.
func TestViewAtRevision(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3)
	for _, writer := range nodes {
		name := "by-" + writer.ID()
		written := register(t, writer, name)
		for _, n := range nodes {
			v, err := n.ViewAt(t.Context(), written.Revision)
			if err != nil {
				t.Fatalf("view of revision %d at %s: %v", written.Revision, n.ID(), err)
			}
			if _, ok := v.Entry(name); !ok {
				t.Errorf("view of revision %d at %s: got revision %d without %q", written.Revision, n.ID(), v.Revision(), name)
			}
		}
	}
	if v, err := nodes[0].ViewAt(t.Context(), 1<<40); err != nil || v.Revision() >= 1<<40 {
		t.Errorf("view of a revision that nobody wrote: got %v, %v, want the latest", v, err)
	}
}

// A node that is cut off answers reads from its own copy for as long as the copy is known to be
// young enough.
func TestRecentViewWithoutLeader(t *testing.T) {
	t.Parallel()
	wires := make([]wire, 3)
	nodes := newCluster(t, 3, func(i int, o *Options) { o.cut = wires[i].down.Load })
	register(t, nodes[1], "before")
	mustSee(t, nodes[0], "before")
	wires[0].cut(nodes[0])
	for _, read := range []struct {
		name string
		f    func(context.Context) (*fsm.View, error)
		want error
	}{
		{"at most an hour old", func(ctx context.Context) (*fsm.View, error) { return nodes[0].RecentView(ctx, time.Hour) }, nil},
		{"at most 1 ns old", func(ctx context.Context) (*fsm.View, error) { return nodes[0].RecentView(ctx, 1) }, ErrNoLeader},
		{"linearizable", nodes[0].View, ErrNoLeader},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), quick.election)
		v, err := read.f(ctx)
		cancel()
		if !errors.Is(err, read.want) {
			t.Errorf("%s: got %v, want %v", read.name, err, read.want)
		}
		if err == nil {
			if _, ok := v.Entry("before"); !ok {
				t.Errorf("%s: got a state without what was written before", read.name)
			}
		}
	}
}

// While a leader has a lease it answers without asking anybody, and the voters elect nobody else.
// A transfer ends the lease first.
func TestLease(t *testing.T) {
	t.Parallel()
	nodes := newQuietCluster(t, 3) // its pledges last 0.4 s
	leader := leaderOf(t, nodes...)
	term, err := leader.leadership.term()
	if err != nil {
		t.Fatal(err)
	}
	rounds := func() uint64 {
		term.confirm.mu.Lock()
		defer term.confirm.mu.Unlock()
		return term.confirm.asked
	}
	register(t, nodes[0], "before")
	eventually(t, "a lease that serves several reads", func() error {
		before := rounds()
		for _, n := range append(nodes, leader, leader) {
			v, err := n.LeaseView(t.Context())
			if err != nil {
				return err
			}
			if _, ok := v.Entry("before"); !ok {
				t.Errorf("read by lease at %s: got a state without what was written before", n.ID())
			}
		}
		if made := rounds() - before; made > 1 {
			return fmt.Errorf("%d rounds for five reads", made)
		}
		return nil
	})
	successor := others(nodes, leader)[0]
	if err := leader.TransferLeadership(t.Context(), successor.ID()); err != nil {
		t.Errorf("transfer while there is a lease: %v", err)
	}
	if _, ok := term.confirm.leased(); ok {
		t.Error("the old leader has a lease after the transfer")
	}
}
