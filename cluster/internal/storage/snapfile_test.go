package storage

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestSnapshotTime(t *testing.T) {
	t.Parallel()
	if got := snapshotTime("2-17-1700000000123"); !got.Equal(time.UnixMilli(1700000000123)) {
		t.Errorf("got %v", got)
	}
	if got := snapshotTime("nonsense"); !got.IsZero() {
		t.Errorf("nonsense: got %v, want no time", got)
	}
}

// TestDeletionCutShort: a crash in the midst of deleting an old snapshot is no damage.
func TestDeletionCutShort(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, 5, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "snapshots")
	var ids []string
	for index := range uint64(2) {
		sink, err := beginSnapshot(files, path, raft.SnapshotMeta{Version: 1, Index: 9 + index, Term: 1}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
		ids = append(ids, sink.ID())
	}
	lose := func(id string) {
		t.Helper()
		if err := os.Remove(filepath.Join(path, id, metaFile)); err != nil {
			t.Fatal(err)
		}
	}
	lose(ids[0])
	newest, unfinished, err := CheckSnapshots(path)
	if want := []string{filepath.Join(path, ids[0])}; err != nil || newest.ID != ids[1] || !slices.Equal(unfinished, want) {
		t.Errorf("without %s of the older one: got %s, unfinished %q, %v", metaFile, newest.ID, unfinished, err)
	}
	lose(ids[1])
	if _, _, err := CheckSnapshots(path); !errors.Is(err, ErrDamaged) {
		t.Errorf("without any: got %v, want damage", err)
	}
}
