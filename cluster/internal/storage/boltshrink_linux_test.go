package storage

import (
	"encoding/binary"
	"path/filepath"
	"syscall"
	"testing"

	"go.etcd.io/bbolt"
)

// Windows cannot replace an open file.  Linux can, but reports the order of the two steps.
//
// The test is not parallel, since a child process of another test would keep the file open.
func TestShrinkClosesBeforeRename(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "raft.db")
	db, err := bbolt.Open(path, 0o600, nil)
	check(err)
	check(db.Close())
	watch, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	check(err)
	defer syscall.Close(watch)
	_, err = syscall.InotifyAddWatch(watch, dir, syscall.IN_CLOSE_NOWRITE|syscall.IN_MOVED_TO)
	check(err)

	check(shrinkBolt(path, ShrinkAbove))

	events := make([]byte, 4096)
	_, err = syscall.Read(watch, events)
	check(err)
	if first := binary.NativeEndian.Uint32(events[4:]); first != syscall.IN_CLOSE_NOWRITE {
		t.Errorf("the first event is %#x, want the close of the old file (%#x)", first, syscall.IN_CLOSE_NOWRITE)
	}
}
