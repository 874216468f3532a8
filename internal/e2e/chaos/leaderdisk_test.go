package chaos

import (
	"context"
	"errors"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestLeadersDisk aims at a leader that replicates an entry while it still writes it.  With one follower down, it must
// not acknowledge an entry that its disk fails to store.  It then loses power within that write, and goes on with the
// follower that was down, which needs every acknowledged entry from it.
func TestLeadersDisk(t *testing.T) {
	if !*randomMachines {
		t.Skip("make test-power runs this test, which needs namespaces and FUSE")
	}
	if err := connectMachines(); err != nil {
		t.Fatal(err)
	}
	eachStore(t, func(t *testing.T, store string) {
		for _, fault := range []string{"hang", "fill"} {
			t.Run(fault, func(t *testing.T) { testLeadersDisk(t, store, fault) })
		}
	})
}

func testLeadersDisk(t *testing.T, store, fault string) {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	c := useStore(&spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir(), Profile: "default"}, store)
	var disks []*disk
	for i := range 3 {
		disks = append(disks, mountDisk(t, e2e.Build(t, "internal/testutil/powercut"), c.DataDir(i)))
	}
	start(t, c)
	ns := connect(t, c.Addresses())
	defer ns.Close()
	register := func(name string, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		return ns.Register(ctx, name, workload.URIOf(1), naming.RegisterOptions{})
	}
	leader := leaderIndex(t, c, ns, -1)
	absent, present := (leader+1)%3, (leader+2)%3

	must(c.Kill(absent), register("before", chaosTimeout))
	must(disks[leader].inject(t.Context(), fault))
	if register("during", time.Second) == nil {
		t.Error("early acknowledgement: no quorum has the write on disk")
	}

	seed := newSeed()
	lost, err := disks[leader].cut(seed, c.PID(leader))
	t.Logf("seed %d: %s", seed, lost)
	must(err, c.Kill(present))
	_ = c.End(leader, syscall.SIGKILL) // With a full disk it has already exited, with an error.
	must(c.Launch(leader), c.Launch(absent), register("after", chaosTimeout))
	must(c.Launch(present), c.AwaitReady(t.Context(), present))
	for _, name := range []string{"before", "after"} {
		_, err := ns.Lookup(t.Context(), name)
		must(err)
	}
}

// inject makes the disk hang or fill until its power is cut.
func (d *disk) inject(ctx context.Context, fault string) error {
	if _, err := io.WriteString(d.input, fault+"\n"); err != nil {
		return err
	}
	_, err := d.p.Line(ctx, "injected")
	return err
}
