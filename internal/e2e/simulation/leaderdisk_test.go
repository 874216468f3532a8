package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e/simulation/simdisk"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

var (
	hungDisk = simdisk.Fault{Hang: true}
	fullDisk = simdisk.Fault{Full: true}
)

// TestLeadersDisk runs checkLeadersDisk for each log store and fault.  The cluster is idle, so the write that
// must not be acknowledged is the very one that the leader's disk fails to store.
func TestLeadersDisk(t *testing.T) {
	for _, store := range logStores {
		for name, f := range map[string]simdisk.Fault{"hung": hungDisk, "full": fullDisk} {
			for _, size := range []int{1, 3, 5} {
				inBubble(t, fmt.Sprint(store, "-", name, "-", size), func(t *testing.T, dir string) {
					w := newTestbed(t, newDice(1), dir, size)
					for _, m := range w.machines {
						m.store = store
					}
					w.start()
					w.checkLeadersDisk(f)
				})
			}
		}
	}
}

// checkLeadersDisk aims at a leader that replicates an entry while it still writes it.  It leaves a bare quorum, whose
// leader cannot write.  That quorum then loses power, and the leader goes on with the nodes that were down.  They have
// none of those entries, so whatever was acknowledged too early is lost, and the checks of the workloads notice that.
func (w *testbed) checkLeadersDisk(f simdisk.Fault) {
	w.eventually("no write before the fault", func(ctx context.Context) error { return w.registerAt(ctx, w.machines[0], "disk.before") })
	// During an election any node will do, since the quorum needs the disks of all its nodes.
	i := max(slices.IndexFunc(w.machines, (*machine).leads), 0)
	leader := w.machines[i]
	followers := slices.Delete(slices.Clone(w.machines), i, i+1)
	absent, present := followers[:len(followers)/2], followers[len(followers)/2:]

	w.log.Info("FAULT", "fault", "the leader of a bare quorum cannot write", "target", leader.name, "number", injected.Add(1))
	restartAbsent := each(absent, (*machine).kill)
	healDisk := leader.disk.Inject(f)
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
	defer cancel()
	if w.registerAt(ctx, leader, "disk.during") == nil {
		w.must("early acknowledgement", errors.New("no quorum has the write on disk"))
	}

	restartLeader := leader.cutPower()
	restartPresent := each(present, (*machine).cutPower)
	healDisk()
	restartLeader()
	restartAbsent()
	w.eventually("no write after the fault", func(ctx context.Context) error { return w.registerAt(ctx, leader, "disk.after") })
	restartPresent()
	w.awaitReady()
	w.eventually("a write is lost", func(ctx context.Context) error {
		_, err := w.admin.Lookup(ctx, "disk.before")
		return err
	})
}

func (w *testbed) registerAt(ctx context.Context, m *machine, name string) error {
	config := w.config
	config.Nodes = []string{m.address(pyroPort)}
	names := config.Naming(w.t)
	defer names.Close()
	return names.Register(ctx, name, workload.URIOf(1), naming.RegisterOptions{})
}
