package flock_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/flock"
)

func TestLock(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	open := func() *os.File {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	first, second := open(), open()
	if err := flock.Lock(first); err != nil {
		t.Fatal(err)
	}
	if err := flock.Lock(second); !errors.Is(err, flock.ErrLocked) {
		t.Errorf("while it is locked: got %v, want %v", err, flock.ErrLocked)
	}
	if _, err := second.WriteString("text"); err != nil {
		t.Errorf("write to a locked file: %v", err)
	}
	if err := flock.Unlock(first); err != nil {
		t.Fatal(err)
	}
	if err := flock.Lock(second); err != nil {
		t.Errorf("after it was unlocked: %v", err)
	}
}
