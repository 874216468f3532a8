package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// After a restore no lock is free while its holder may still work, and no owner of a lease goes on
// with a wrong idea of the locks that it holds.
func TestRestoreKeepsLocks(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const (
			holder  = "one-lock-holder" // holds x in the backup, and can hold nothing else
			waiter  = "one-lock-waiter" // waits for x in the backup, and may have got it since
			shared  = "shared"          // holds y in the backup, and may have given it back since
			idle    = "idle"            // holds nothing in the backup, and may have taken a lock since
			unknown = "unknown"         // was granted after the backup
		)
		old := newCluster(t, 1)[0]
		for _, id := range []string{holder, waiter, shared, idle} {
			apply(t, old, fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: id, TTL: time.Hour}})
		}
		fence := apply(t, old, fsm.Command{Kind: fsm.KindLock, Name: "x", Lease: fsm.Lease{ID: holder}}).Revision
		apply(t, old, fsm.Command{Kind: fsm.KindLock, Name: "x", Lease: fsm.Lease{ID: waiter}})
		apply(t, old, fsm.Command{Kind: fsm.KindLock, Name: "y", Lease: fsm.Lease{ID: shared}})

		o := testOptions(t, freeAddresses(t, 1)[0], 0, nil)
		if _, err := Restore(o.DataDir, old.LocalView(), nil); err != nil {
			t.Fatal(err)
		}
		n := open(t, o)
		waitServing(t, n)

		gone, err := n.Renew(t.Context(), []string{holder, waiter, shared, idle, unknown})
		if want := []string{waiter, shared, idle, unknown}; err != nil || !slices.Equal(gone, want) {
			t.Errorf("leases reported as ended: got %v, %v, want %v", gone, err, want)
		}
		for name, want := range map[string]string{"x": holder, "y": shared} {
			if l, held := n.LocalView().Lock(name); !held || l.Holder().Lease != want {
				t.Fatalf("lock %s: got %+v, want it held by %s", name, l, want)
			}
		}
		if l, _ := n.LocalView().Lock("x"); l.Holder().Fence != fence {
			t.Errorf("fencing token: got %d, want %d", l.Holder().Fence, fence)
		}

		// The lock of a lease that cannot be renewed is free after the TTL, however often the owner tries.
		apply(t, n, fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: shared, TTL: 100 * time.Millisecond}})
		eventually(t, "y is free", func() error {
			_, err := n.Renew(t.Context(), []string{shared})
			if l, held := n.LocalView().Lock("y"); held {
				return fmt.Errorf("got %+v", l)
			}
			return err
		})
	})
}
