//go:build million

package chaos

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const million = 1_000_000

// Bounds of the peak of resident memory, in MB.
const (
	loadedMB    = 700
	restartedMB = 400
	listingMB   = 60 // what the node may take beyond that: less than the 70 MB that the list has
	listerMB    = 160
)

func nthName(i int) string { return fmt.Sprintf("shop.warehouse.item%07d", i) }

// A node loads a million names, takes a snapshot, is killed, starts again and lists them, all in
// bounded memory.
func TestMillionNames(t *testing.T) {
	c := &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir(), Logs: t.ArtifactDir(), Profile: "wan"}
	t.Cleanup(func() {
		if t.Failed() && c.Size() > 0 {
			t.Logf("node:\n%s", c.Tail(0))
		}
		if err := c.Stop(syscall.SIGKILL); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if err := c.Start(ctx, 1); err != nil {
		t.Fatal(err)
	}
	loadMillion(ctx, t, c)
	awaitSnapshot(t, c.Addresses()[0])
	checkPeak(t, "the node that has loaded", c.PID(0), loadedMB)
	if err := c.Kill(0); err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOGC", "10") // else garbage as large as the registry would hide what a list keeps
	if err := c.Launch(0); err != nil {
		t.Fatal(err)
	}
	if err := c.AwaitReady(ctx, 0); err != nil {
		t.Fatal(err)
	}
	restarted := checkPeak(t, "the node that has started again", c.PID(0), restartedMB)
	listMillion(ctx, t, c, "table", "")
	listMillion(ctx, t, c, "json", `    "name": "`)
	checkPeak(t, "the node that has listed", c.PID(0), restarted+listingMB)
}

func loadMillion(ctx context.Context, t *testing.T, c *spawn.Cluster) {
	t.Helper()
	ns := connect(t, c.Addresses())
	defer ns.Close()
	part := make([]naming.Entry, 10_000)
	for first := 0; first < million; first += len(part) {
		for i := range part {
			uri := python.URI{Protocol: python.ProtocolObject, Object: fmt.Sprint("item", first+i), Host: "db1.example.org", Port: 7000}
			part[i] = naming.Entry{Name: nthName(first + i), URI: uri}
		}
		if err := ns.RegisterAll(ctx, part, true); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitSnapshot waits until the node has a snapshot with most of the names.  It takes one when
// writes pause, unless the log after the last one is short.
func awaitSnapshot(t *testing.T, address string) {
	t.Helper()
	last := metricOf(t, address, "pyro_raft_last_index")
	eventually(t, "a snapshot", func() bool { return metricOf(t, address, "pyro_raft_snapshot_index") >= last*3/4 })
}

// listMillion runs "ns list", and checks the names, each of which begins a line after lead.
func listMillion(ctx context.Context, t *testing.T, c *spawn.Cluster, format, lead string) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Program, "ns", "list", "--ns", c.Addresses()[0], "-o", format)
	cmd.Env, cmd.Stderr = []string{"HOME=" + t.TempDir()}, t.Output()
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for lines := bufio.NewScanner(out); lines.Scan(); {
		rest, ok := strings.CutPrefix(lines.Text(), lead)
		if !ok || strings.HasPrefix(rest, "NAME") || strings.HasPrefix(rest, naming.ObjectID) {
			continue
		}
		if !strings.HasPrefix(rest, nthName(n)) {
			t.Errorf("%s: got the line %q, want %s", format, lines.Text(), nthName(n))
			cancel()
			break
		}
		// The rest does not fit into the pipe, so the process is still there.  The peak that Wait
		// tells would include the memory of this process, from which it was forked.
		if n++; n == million-20_000 {
			checkPeak(t, "ns list -o "+format, cmd.Process.Pid, listerMB)
		}
	}
	if err := cmd.Wait(); err != nil || n != million {
		t.Errorf("%s: got %d names, %v, want %d", format, n, err, million)
	}
}

// checkPeak checks and returns the most memory that a process has had.
func checkPeak(t *testing.T, what string, pid, maxMB int) (mb int) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kB int
	if err == nil {
		_, err = fmt.Sscan(peak, &kB)
	}
	if err != nil {
		t.Fatalf("memory of %s: %v", what, err)
	}
	t.Logf("%s: %d MB", what, kB>>10)
	if kB>>10 > maxMB {
		t.Errorf("%s: got a peak of %d MB, want at most %d", what, kB>>10, maxMB)
	}
	return kB >> 10
}
