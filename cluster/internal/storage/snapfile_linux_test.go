package storage

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A limit on the size of files stands for a full disk.  It applies to the whole process, so this test
// is not parallel.
func TestFailedSnapshotFreesItsRoom(t *testing.T) {
	const room = 4 << 20
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit))
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: room, Max: limit.Max}))
	defer syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit)

	dir := t.TempDir()
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, hclog.NewNullLogger())
	must(t, err)
	path := filepath.Join(dir, SnapshotDir)
	sink, err := beginSnapshot(files, path, raft.SnapshotMeta{Version: 1, Index: 9, Term: 1}, nil)
	must(t, err)
	if _, err := sink.Write(make([]byte, room+1)); err == nil {
		t.Fatal("the snapshot had room")
	}
	_ = sink.Cancel() // it repeats the error of the write
	if left, _ := os.ReadDir(path); len(left) > 0 {
		t.Errorf("left %v", left)
	}
	if held := openBytes(path); held > 0 {
		t.Errorf("open files hold %d bytes", held)
	}
}

// openBytes returns the size of the files below dir that this process has open, deleted or not.
func openBytes(dir string) (bytes int64) {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		target, _ := os.Readlink(link)
		if info, err := os.Stat(link); err == nil && strings.HasPrefix(target, dir) {
			bytes += info.Size()
		}
	}
	return bytes
}
