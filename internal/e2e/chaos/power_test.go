package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e/workload"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// powerCuts are the kinds in which machines lose their power, and with it what they have not
// synced.
var powerCuts = []kind{
	{"the power of a node is cut", func(t *testing.T, w *testbed) {
		node := w.node()
		w.cutPower(t, node)
		w.goesOn(t, 5)
		w.restart(t, node)
	}},
	{"the power of all nodes is cut", func(t *testing.T, w *testbed) {
		w.cutPower(t, 0, 1, 2)
		if _, err := w.archive.disk.cut(w.random.Uint64()); err != nil {
			t.Fatal(err)
		}
		for range w.random.IntN(3) { // again while they start
			for i := range w.Size() {
				if err := w.Launch(i); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Duration(w.random.IntN(1000)) * time.Millisecond) // the fault itself
			w.cutPower(t, 0, 1, 2)
		}
		w.restart(t, 0, 1, 2)
		w.archive.audit(t)
	}},
}

// TestPowerCut cuts the power again and again.
func TestPowerCut(t *testing.T) {
	if !*randomMachines {
		t.Skip("make test-power runs this test, which needs namespaces and FUSE")
	}
	strikeTestbeds(t, slices.Repeat(powerCuts, 3))
}

// disk is one of internal/testutil/powercut.
type disk struct {
	p     *spawn.Process
	input io.WriteCloser
}

// mountDisk makes a disk in a directory that does not exist.
func mountDisk(t *testing.T, program, path string) *disk {
	t.Helper()
	if err := os.MkdirAll(path, 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, path)
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	d := &disk{input: input}
	if d.p, err = spawn.Start("disk", cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		input.Close()
		if code, err := d.p.Exit(context.Background()); code != 0 || err != nil {
			t.Errorf("disk: exit %d, %v: %s", code, err, d.p.Tail())
		}
	})
	if _, err := d.p.Line(t.Context(), "mounted"); err != nil {
		t.Fatal(err)
	}
	return d
}

// cut cuts the power, which ends the processes.  It returns what was lost.
func (d *disk) cut(seed uint64, processes ...int) (lost string, err error) {
	line := fmt.Sprint("cut ", seed)
	for _, pid := range processes {
		line += fmt.Sprint(" ", pid)
	}
	if _, err := io.WriteString(d.input, line+"\n"); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(context.Background(), chaosTimeout)
	defer cancel()
	return d.p.Line(ctx, "mounted")
}

// cutPower cuts the power of nodes.
func (w *testbed) cutPower(t *testing.T, nodes ...int) {
	t.Helper()
	lost, errs := make([]string, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for n, i := range nodes {
		seed := w.random.Uint64()
		wg.Go(func() { lost[n], errs[n] = w.disks[i].cut(seed, w.PID(i)) })
	}
	wg.Wait()
	for n, i := range nodes {
		t.Logf("node%d: %s", i+1, lost[n])
		if err := errors.Join(errs[n], w.End(i, syscall.SIGKILL)); err != nil {
			t.Fatal(err)
		}
	}
}

// archive holds backups on a disk of their own.
type archive struct {
	dir  string
	disk *disk
	stop func() // ends it, and waits for that

	mu        sync.Mutex        // guards what follows, and is held while a backup is saved
	revisions map[string]uint64 // the lowest revision that each file may have, since it was reported as saved
	saved     int
}

// startArchive saves backups, one over the other, until stop or the end of the test.  Meanwhile it
// writes so much that nodes take snapshots.
func startArchive(t *testing.T, nodes []string, program string) *archive {
	t.Helper()
	a := &archive{dir: filepath.Join(t.TempDir(), "archive"), revisions: map[string]uint64{}}
	a.disk = mountDisk(t, program, a.dir)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); a.run(ctx, t, nodes) }()
	a.stop = func() { cancel(); <-done }
	t.Cleanup(a.stop)
	return a
}

func (a *archive) run(ctx context.Context, t *testing.T, nodes []string) {
	ns := connect(t, nodes)
	defer ns.Close()
	pace := time.NewTicker(100 * time.Millisecond)
	defer pace.Stop()
	much := naming.RegisterOptions{Tags: []string{strings.Repeat("much ", 20<<10)}}
	for n := 0; ctx.Err() == nil; n++ {
		_ = ns.Register(ctx, "archive", workload.URIOf(n), much) // may fail while there is no majority
		if revision, err := ns.Revision(ctx); err == nil {
			a.save(ctx, ns, filepath.Join(a.dir, fmt.Sprint("backup", n%3)), revision)
		}
		<-pace.C
	}
}

func (a *archive) save(ctx context.Context, ns *naming.Client, path string, revision uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, err := backups.Save(path, func(w io.Writer) error { return naming.Backup(ctx, ns, w, true) }); err == nil {
		a.revisions[path] = revision
		a.saved++
	}
}

// audit checks that each backup is there that was reported as saved, or a newer one.
func (a *archive) audit(t *testing.T) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	t.Logf("archive: %d backups saved", a.saved)
	for path, revision := range a.revisions {
		b, err := backups.Read(path)
		if err != nil {
			t.Errorf("archive: %v", err)
		} else if got := b.View.Revision(); got < revision {
			t.Errorf("archive: %s has revision %d, %d was saved", path, got, revision)
		}
	}
}
