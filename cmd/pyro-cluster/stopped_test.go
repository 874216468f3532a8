package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func TestFsckAndRecover(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node, ns := startNode(t, dir)
	must(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--ns", ns)
	if r := cli(t, "fsck", dir); r.code != env.ExitFailed || !strings.Contains(r.stderr, "used by another process") {
		t.Errorf("while the node runs: exit %d, %s", r.code, r.stderr)
	}
	node.stop()

	if got := must(t, "fsck", dir, "-o", "json"); !strings.Contains(got, `"names": 1`) {
		t.Errorf("fsck: got %s", got)
	}
	plan := must(t, "recover", dir, "--dry-run")
	if !strings.Contains(plan, "Nothing that was acknowledged is lost") || !strings.Contains(plan, "Nothing was changed") {
		t.Errorf("dry run: got %s", plan)
	}
	must(t, "fsck", dir)
	if got := must(t, "recover", dir); !strings.Contains(got, "before-recovery-") {
		t.Errorf("recover: got %s", got)
	}
	node, ns = startNode(t, dir)
	must(t, "ns", "lookup", "bank", "--ns", ns)
	node.stop()

	if err := os.Truncate(filepath.Join(dir, "raft.db"), 5000); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"fsck", "recover"} {
		if r := cli(t, command, dir); r.code != env.ExitDamaged || !strings.Contains(r.stderr, "raft.db") {
			t.Errorf("%s of a damaged directory: exit %d, %s", command, r.code, r.stderr)
		}
	}
	if r := cli(t, "fsck", t.TempDir()); r.code != env.ExitNotFound {
		t.Errorf("fsck of an empty directory: exit %d, %s", r.code, r.stderr)
	}
}

func TestRecoveryExplained(t *testing.T) {
	t.Parallel()
	written := time.Date(2026, 3, 1, 4, 0, 0, 0, time.UTC)
	r := &recovery{
		Directories: []stoppedRow{{Dir: "/a"}, {Dir: "/b", Written: &written}},
		Chosen:      "/b", Missing: []string{"n-1", "n-2", "n-3"}, Node: "n-4", Cluster: "c-5", OldData: "/b/old",
	}
	const want = `/b has the latest entry.
At most lost: what was acknowledged after 2026-03-01T04:00:00Z.  Only n-1, n-2, n-3 can have it.
/b is now that of node n-4, the first of the new cluster c-5.  The old data is in /b/old.
Stop all other nodes, and start it with "pyro-cluster server --data-dir /b".  Give the others empty directories, and its address in --join.
`
	if got := r.explain(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// A server that is ahead of the recovered state is reset only when the operator resumes the object.
func TestRecoveredObjectIsSuspended(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	dir, survivor := t.TempDir(), t.TempDir()
	node, ns := startNode(t, dir)
	deposit := func(amount string) string {
		return must(t, "call", "PYRONAME:bank", "deposit", "joe", amount, "--ns", ns, "--timeout=1m")
	}
	must(t, "replicate", "bank", "--mode=active", "--state=get_state,set_state", startStockBank(t), "--ns", ns)
	deposit("1")
	node.stop()
	if err := os.CopyFS(survivor, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	node, ns = startNode(t, dir)
	deposit("10") // the survivor misses this call
	node.stop()

	if got := must(t, "recover", survivor); !strings.Contains(got, "replicate resume bank") {
		t.Errorf("recover: got %s, want the command that resumes the object", got)
	}
	_, ns = startNode(t, survivor)
	awaitStatus(t, ns, env.ExitFailed, "suspended")
	must(t, "replicate", "resume", "bank", "--ns", ns, "--timeout=1m")
	if got := deposit("100"); got != "101" {
		t.Errorf("the balance is %s, want 101", got)
	}
}
