package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// exitDuplicate is how a node ends that another process runs (docs/reference/cli.md).
const exitDuplicate = 7

// TestDiskCopied starts processes on copies of nodes' disks, as cloned machines and restored
// volumes do, while clients work, one node is down and the leader dies afterwards: a copy that had
// taken part would then be half of a majority.
func TestDiskCopied(t *testing.T) {
	t.Parallel()
	tr := startTrial(t)
	leader := leaderIndex(t, tr.Cluster, tr.ns, -1)
	for round := range rounds / 2 {
		original, down := (leader+1)%3, (leader+2)%3
		if rand.N(2) == 0 {
			original, down = down, original
		}
		dir := filepath.Join(t.TempDir(), fmt.Sprint("copy", round))
		stopped := rand.N(2) == 0
		t.Logf("round %d: node%d leads, node%d is copied while stopped=%t, node%d is down", round, leader+1, original+1, stopped, down+1)
		tr.copyDisk(t, original, dir, stopped)
		if err := tr.Kill(down); err != nil {
			t.Fatal(err)
		}
		twin, err := tr.LaunchCopy(dir)
		if err != nil {
			t.Fatal(err)
		}
		tr.ledger.Await(100)
		if err := tr.Kill(leader); err != nil {
			t.Fatal(err)
		}
		tr.restart(t, down)
		next := leaderIndex(t, tr.Cluster, tr.ns, leader)
		mustHaveEnded(t, twin, dir)
		tr.restart(t, leader)
		leader = next
		tr.ledger.Await(5)
		tr.ledger.Next()
	}
	tr.evaluate(t)
}

// copyDisk copies the disk of a node that is stopped and started again, or of one that runs: then
// as it is at one moment, like a snapshot of a volume.
func (tr *trial) copyDisk(t *testing.T, node int, dir string, stopped bool) {
	t.Helper()
	if stopped {
		if err := tr.End(node, syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		defer tr.restart(t, node)
	} else {
		tr.Signal(node, syscall.SIGSTOP)
		defer tr.Signal(node, syscall.SIGCONT)
		// The signal takes effect later, and a database that is copied during its commits is torn.
		var err error = unix.EINTR
		for err == unix.EINTR {
			err = unix.Waitid(unix.P_PID, tr.PID(node), new(unix.Siginfo), unix.WSTOPPED|unix.WNOWAIT, nil)
		}
		if err != nil {
			t.Fatalf("wait for node%d to stop: %v", node+1, err)
		}
	}
	if err := tr.CopyData(node, dir); err != nil {
		t.Fatal(err)
	}
}

// mustHaveEnded checks that a process on a copy of a node's disk never served, and ended with an
// error that names the directory.
func mustHaveEnded(t *testing.T, p *spawn.Process, dir string) {
	t.Helper()
	defer p.End(syscall.SIGKILL)
	ctx, cancel := context.WithTimeout(t.Context(), chaosTimeout)
	defer cancel()
	code, err := p.Exit(ctx)
	if err != nil {
		t.Error(err)
	} else if out := p.Tail(); code != exitDuplicate || !strings.Contains(out, "empty "+dir) || strings.Contains(out, "URI = ") {
		t.Errorf("copy of a node's disk: exit %d, want %d:\n%s", code, exitDuplicate, out)
	}
}
