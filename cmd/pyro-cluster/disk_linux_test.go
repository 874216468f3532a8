package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// TestServerFullDisk runs a node on a file system without room, at its start and later.
func TestServerFullDisk(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Fatal("this test mounts a small file system: run it as root")
	}
	t.Run("at the start", func(t *testing.T) {
		dir := mountTemp(t, "16k")
		fill(t, dir)
		r := cli(t, oneNode(filepath.Join(dir, "data"))...)
		wantFull(t, r)
	})
	t.Run("read-only", func(t *testing.T) {
		dir := mountTemp(t, "1m")
		if err := syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""); err != nil {
			t.Fatalf("remount: %v", err)
		}
		r := cli(t, oneNode(filepath.Join(dir, "data"))...)
		want := "pyro-cluster: server: make data directory: mkdir " + dir + "/data: read-only file system: check --data-dir"
		if r.code != env.ExitFailed || r.lastLine() != want {
			t.Errorf("exit %d, %q; want 1 and %q", r.code, r.lastLine(), want)
		}
	})
	t.Run("later", func(t *testing.T) {
		dir := mountTemp(t, "4m")
		c := start(t, oneNode(filepath.Join(dir, "data"))...)
		uri := uriOf(t, c.line("URI = "))
		c.line("ready")
		fill(t, dir)
		ns := join(uri.Host, uri.Port)
		for i := 0; ; i++ {
			r := cli(t, "ns", "register", fmt.Sprintf("name-%d", i), "PYRO:x@localhost:1", "--tag", strings.Repeat("x", 10000), "--ns", ns, "--timeout", "3s")
			if r.code == env.ExitOK && i < 1000 {
				continue
			}
			t.Logf("register: exit %d, %s", r.code, r.stderr)
			if r.code != env.ExitUnreachable && r.code != env.ExitFailed {
				t.Errorf("register on a full disk: exit %d, stderr %q; want 1 or 3", r.code, r.stderr)
			}
			break
		}
		wantFull(t, c.wait())
	})
}

func wantFull(t *testing.T, r result) {
	t.Helper()
	t.Logf("%s", r.lastLine())
	if r.code != env.ExitFailed || !strings.HasPrefix(r.lastLine(), "pyro-cluster: server: ") || !strings.HasSuffix(r.lastLine(), "no space left on device: make room for --data-dir") {
		t.Errorf("exit %d, %q; want 1 and a line about the room", r.code, r.lastLine())
	}
}

// mountTemp mounts a file system in memory of that size.
func mountTemp(t *testing.T, size string) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Fatalf("mount a small file system on %s: %v", dir, err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			syscall.Unmount(dir, syscall.MNT_DETACH)
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	return dir
}

// fill takes all the room that is left.
func fill(t *testing.T, dir string) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "fill"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
}
