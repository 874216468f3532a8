//go:build upgrade

package chaos

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/releases"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// heldFormat is the log format of release 0.7, with which this version does not serve.
const heldFormat = 8

// startHeld starts three nodes of release 0.10 that hold the format of a data directory of 0.7.
func startHeld(ctx context.Context, t *testing.T) (u *upgrade, old string) {
	t.Helper()
	dir, fixture := t.TempDir(), e2e.Path("internal/e2e/releases/testdata/74493e1a.tar.gz")
	if out, err := exec.CommandContext(ctx, "tar", "-xzf", fixture, "-C", dir, "data").CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", fixture, err, out)
	}
	if err := os.Rename(filepath.Join(dir, "data"), filepath.Join(dir, "node1")); err != nil {
		t.Fatal(err)
	}
	old = releases.Program(t, "0.10")
	u = &upgrade{holding: old}
	u.start(t, old, dir)
	if got := u.format(ctx, t); got != heldFormat {
		t.Fatalf("log format: got %d, want %d", got, heldFormat)
	}
	return u, old
}

// command runs today's program against node i, and returns all that it has printed.
func (u *upgrade) command(ctx context.Context, i int, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, u.present, append(args, "--ns", u.Addresses()[i])...).CombinedOutput()
	return string(out), err
}

// awaitAdvice waits until the status at node i fails with that text.
func (u *upgrade) awaitAdvice(ctx context.Context, t *testing.T, i int, advice string) {
	t.Helper()
	var out string
	defer func() { t.Logf("status:\n%s", out) }()
	eventually(t, "a status that says "+advice, func() bool {
		var err error
		out, err = u.command(ctx, i, "status")
		return err != nil && strings.Contains(out, advice)
	})
}

// TestUpgradeDuringHold upgrades a node although the hold has not ended.  The other nodes go on serving,
// and the upgrade continues when the operator does what the status says.
func TestUpgradeDuringHold(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	u, old := startHeld(ctx, t)
	writing, stopWriting := context.WithCancel(ctx)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stopWriting()
	writer.Go(func() { u.ledger.Run(writing, t, 1, u.Addresses()) })

	u.stop(t, 0)
	u.Program = u.present
	if err := u.Launch(0); err != nil {
		t.Fatal(err)
	}
	u.awaitAdvice(ctx, t, 1, "restart it without --hold-format")
	if !u.ledger.AwaitUntil(ctx, 100) {
		t.Fatalf("wait for registrations: %v", ctx.Err())
	}

	u.holding = ""
	for _, i := range []int{1, 2} {
		u.stop(t, i)
		u.launch(ctx, t, i, old)
	}
	if err := u.AwaitReady(ctx, 0); err != nil {
		t.Fatal(err)
	}
	for _, i := range []int{1, 2} {
		u.stop(t, i)
		u.launch(ctx, t, i, u.present)
	}
	u.mustWork(ctx, t)
	stopWriting()
	writer.Wait()
	u.ledger.Check(t, at(u.Addresses()...))
	workload.CheckStates(t, at(u.Addresses()...))
}

// TestUpgradeStoppedWithoutOneNode stops a held cluster, and starts all but one node with today's
// program, still with --hold-format, and with another ACL.
func TestUpgradeStoppedWithoutOneNode(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	u, _ := startHeld(ctx, t)
	var absent string
	for absent == "" { // A node that has just started may not be listed yet.
		nodes, err := u.ns.Nodes(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if i := slices.IndexFunc(nodes, func(n naming.NodeInfo) bool { return u.Index(n.PyroAddress) == 2 }); i >= 0 {
			absent = nodes[i].ID
		} else {
			time.Sleep(50 * time.Millisecond)
		}
	}
	names, err := u.command(ctx, 0, "ns", "list", "--prefix", "log.")
	if err != nil {
		t.Fatalf("list the names: %v\n%s", err, names)
	}
	rules := filepath.Join(t.TempDir(), "acl.yaml")
	if err := os.WriteFile(rules, []byte("rules: [{who: anyone, may: all}]"), 0o600); err != nil {
		t.Fatal(err)
	}

	for i := range u.Size() {
		u.stop(t, i)
	}
	u.Program, u.holding, u.Flags = u.present, u.present, []string{"--acl-file", rules}
	for i := range 2 {
		if err := u.Launch(i); err != nil {
			t.Fatal(err)
		}
	}
	advice := "pyro-cluster cluster remove " + absent
	u.awaitAdvice(ctx, t, 0, advice)
	// The command retries until its timeout, which now and then ends an attempt before the refusal arrives.
	eventually(t, "a refusal that says "+advice, func() bool {
		out, err := u.command(ctx, 0, "ns", "register", "refused", "PYRO:o@localhost:1", "--timeout", "1s")
		if err == nil {
			t.Fatal("a name was registered below the lowest format")
		}
		return strings.Contains(out, advice)
	})
	for _, flags := range [][]string{nil, {"--no-events"}} {
		file := filepath.Join(t.TempDir(), "backup")
		if out, err := u.command(ctx, 0, append([]string{"backup", "save", file}, flags...)...); err != nil {
			t.Fatalf("backup save %q: %v\n%s", flags, err, out)
		}
		if b, err := backups.Read(file); err != nil || b.View.Format() != heldFormat {
			t.Errorf("backup save %q: got %v, or another format than %d", flags, err, heldFormat)
		}
	}

	if out, err := u.command(ctx, 0, "cluster", "remove", absent); err != nil {
		t.Fatalf("cluster remove: %v\n%s", err, out)
	}
	for i := range 2 {
		if err := u.AwaitReady(ctx, i); err != nil {
			t.Fatal(err)
		}
	}
	if got := u.format(ctx, t); got != fsm.MinFormat {
		t.Errorf("log format: got %d, want %d", got, fsm.MinFormat)
	}
	if got, err := u.command(ctx, 1, "ns", "list", "--prefix", "log."); err != nil || got != names || !strings.Contains(got, "PYRO:") {
		t.Errorf("names: got %v\n%s\nwant\n%s", err, got, names)
	}
	if err := u.ns.Register(ctx, "refused", workload.URIOf(1), naming.RegisterOptions{Safe: true}); err != nil {
		t.Errorf("register the name that was refused: %v", err)
	}
}
