//go:build unix

package main

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// TestBackupToStreams saves to everything that is no regular file, and reads each backup back from
// standard input.
func TestBackupToStreams(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	must(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--ns", ns)
	dir := t.TempDir()
	check := func(t *testing.T, backup string) {
		t.Helper()
		if r := cliInput(t, backup, "backup", "inspect", "-", "-o", "json"); r.code != env.ExitOK || !strings.Contains(r.stdout, `"names": 1`) {
			t.Errorf("inspect %d bytes: got %+v, want a backup with one name", len(backup), r)
		}
	}
	stays := func(t *testing.T, path string, want fs.FileMode) {
		t.Helper()
		if info, err := os.Lstat(path); err != nil || info.Mode().Type() != want {
			t.Fatalf("%s: got %v, %v, want the type %v", path, info, err, want)
		}
	}

	t.Run("named pipe", func(t *testing.T) {
		pipe := filepath.Join(dir, "pipe")
		if err := syscall.Mkfifo(pipe, 0o600); err != nil {
			t.Fatal(err)
		}
		// With both ends open, nobody waits for the other, and the small backup fits in the pipe.
		reader, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer reader.Close()
		must(t, "backup", "save", pipe, "--ns", ns)
		stays(t, pipe, fs.ModeNamedPipe)
		got, err := io.ReadAll(reader)
		if err != nil {
			t.Fatal(err)
		}
		check(t, string(got))
	})
	t.Run("symbolic link", func(t *testing.T) {
		link, target := filepath.Join(dir, "latest"), filepath.Join(dir, "target")
		if err := os.Symlink("target", link); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the target does not exist at first
			must(t, "backup", "save", link, "--ns", ns)
			stays(t, link, fs.ModeSymlink)
			must(t, "backup", "inspect", target)
		}
	})
	t.Run("standard output", func(t *testing.T) {
		r := cli(t, "backup", "save", "-", "--ns", ns)
		if r.code != env.ExitOK || !strings.Contains(r.stderr, "saved") {
			t.Fatalf("exit %d, stderr %q, want the summary there", r.code, r.stderr)
		}
		check(t, r.stdout)
		if got := cliInput(t, r.stdout, "restore", "-", "--data-dir", filepath.Join(dir, "new")); got.code != env.ExitOK {
			t.Errorf("restore: got %+v", got)
		}
		got := cliInput(t, r.stdout[:len(r.stdout)-1], "backup", "inspect", "-")
		if got.code != env.ExitDamaged || !strings.Contains(got.stderr, "standard input") {
			t.Errorf("inspect a truncated backup: got %+v, want exit %d and its source", got, env.ExitDamaged)
		}
	})
	t.Run("directory", func(t *testing.T) {
		if r := cli(t, "backup", "save", dir, "--ns", ns); r.code != env.ExitFailed || !strings.Contains(r.stderr, "is a directory") {
			t.Errorf("got %+v", r)
		}
	})
}
