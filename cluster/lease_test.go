package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Leases are renewed on any node, and keep what was registered with them for as long.
func TestLeaseInCluster(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		ttl := 2 * time.Second
		var granted uint64
		for i, n := range slices.Backward(nodes) { // the one to be renewed comes last
			id := fmt.Sprint("l", i)
			for _, c := range []fsm.Command{
				{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: id, TTL: ttl}},
				{Kind: fsm.KindTransact, Lease: fsm.Lease{ID: id}, Steps: []fsm.Command{{Kind: fsm.KindRegister, Name: id, URI: "u"}}},
			} {
				r, err := n.Apply(t.Context(), c)
				if err != nil || r.Code != fsm.OK {
					t.Fatalf("%+v: %+v, %v", c, r, err)
				}
				granted = cmp.Or(granted, r.Revision)
			}
		}
		// Renew one of them until the others have ended.
		eventually(t, "leases end that nobody renews", func() error {
			if gone, err := nodes[1].Renew(t.Context(), []string{"l0", "none"}); err != nil || !slices.Equal(gone, []string{"none"}) {
				t.Fatalf("renew: %q gone, %v", gone, err)
			}
			v, err := nodes[2].View(t.Context())
			if err != nil {
				return err
			}
			if _, ok := v.Entry("l0"); !ok {
				t.Fatal("the name of a lease that was renewed is gone")
			}
			if n := v.Count(); n != 1 {
				return fmt.Errorf("%d names", n)
			}
			return nil
		})
		// Whoever follows the changes sees why.
		v, err := nodes[2].Next(t.Context(), granted)
		if err != nil {
			t.Fatal(err)
		}
		changes, err := v.Since(granted)
		if err != nil || !slices.ContainsFunc(changes, func(c fsm.Change) bool { return c.Kind == fsm.ChangeNameRemoved && c.Reason != "" }) {
			t.Errorf("got changes %+v, %v, want a name that was removed and why", changes, err)
		}
	})
}

// Every node tells the time that the leader counts for a lease.
func TestTimeLeft(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		grant := fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: "l", TTL: time.Hour}}
		if r, err := nodes[0].Apply(t.Context(), grant); err != nil || r.Code != fsm.OK {
			t.Fatalf("grant: %+v, %v", r, err)
		}
		for i, n := range nodes {
			eventually(t, "the time runs", func() error {
				left, err := n.TimeLeft(t.Context(), "l")
				if err != nil || left <= 0 || left >= time.Hour {
					return fmt.Errorf("node %d: got %v, %v, want less than the TTL", i, left, err)
				}
				return nil
			})
			if left, err := n.TimeLeft(t.Context(), "none"); left != 0 || err != nil {
				t.Errorf("node %d, no such lease: got %v, %v, want 0", i, left, err)
			}
		}
	})
}

// While a node runs an earlier version, nothing enters the log that it could not read.
func TestFormatWaitsForAllNodes(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3, func(i int, o *Options) {
			o.minFormat = new(uint8)
			if i == 2 {
				o.format = new(uint8)
			}
		})
		grant := fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: "l", TTL: time.Minute}}
		for _, n := range nodes {
			if r, err := n.Apply(t.Context(), grant); err != nil || r.Code != fsm.FormatNeeded {
				t.Fatalf("with a node of an earlier version: got %+v, %v, want code %d", r, err, fsm.FormatNeeded)
			}
			if got := n.LocalView().Format(); got != 0 {
				t.Fatalf("got format %d, want 0", got)
			}
		}
		if err := nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		nodes[2].opts.format = nil
		nodes[2] = reopen(t, nodes[2])
		eventually(t, "the format is raised", func() error {
			if r, err := nodes[2].Apply(t.Context(), grant); err != nil || r.Code != fsm.OK {
				return fmt.Errorf("%+v, %w", r, err)
			}
			return nil
		})
		late := testOptions(t, freeAddresses(t, 1)[0], 0, []string{nodes[0].Address()})
		late.format = new(uint8)
		n := open(t, late)
		eventually(t, "a node of an earlier version is refused", func() error {
			if text := n.bootstrapper.failure.Load(); text != nil && strings.Contains(*text, "update it") {
				return nil
			}
			return errors.New("not yet")
		})
	})
}
