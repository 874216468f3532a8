//go:build unix

package storage

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// A directory is free once it is closed, also while a child of this process has its files open: a
// fork copies them until the child runs its program.
func TestDirectoryFreeDespiteChild(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	d, err := OpenDir(path)
	if err != nil {
		t.Fatal(err)
	}
	child, err := syscall.Dup(int(d.lock.Fd())) // has the lock, too, as a child's would
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(child)
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := OpenDir(path)
	if err != nil {
		t.Fatalf("after it was closed: %v", err)
	}
	again.Close()
}

func TestUnreadableLogIsNotDamaged(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), LogFile)
	if err := os.Symlink(path, path); err != nil { // unlike permissions, a loop also stops root
		t.Fatal(err)
	}
	if _, err := checkLogFile(path); !errors.Is(err, syscall.ELOOP) || errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want the system's error", err)
	}
}
