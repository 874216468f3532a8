package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/journal"
)

var kinds = []LogStore{LogStoreBoltDB, LogStoreWAL}

func diskOptions(path string, kind LogStore) *Options {
	return &Options{DataDir: path, LogStore: kind, Logger: slog.New(slog.DiscardHandler), disk: func(s raftStore) raftStore { return s }}
}

func mustOpen(t *testing.T, path string, kind LogStore) *disk {
	t.Helper()
	d, err := openDisk(diskOptions(path, kind))
	must(t, err)
	return d
}

// appendEntries appends n entries, one write each.
func appendEntries(t *testing.T, d *disk, n, size int) {
	t.Helper()
	last, err := d.store.LastIndex()
	must(t, err)
	for i := range uint64(n) {
		index := last + 1 + i
		must(t, d.store.StoreLog(&raft.Log{Index: index, Term: 1, Type: raft.LogNoop, Data: bytes.Repeat([]byte{byte(index)}, size)}))
	}
}

// wantEntries checks that the log has exactly the first n entries of appendEntries.
func wantEntries(t *testing.T, log raft.LogStore, n uint64) {
	t.Helper()
	if last, err := log.LastIndex(); last != n || err != nil {
		t.Fatalf("last index: got %d, %v, want %d", last, err, n)
	}
	for i := uint64(1); i <= n; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil || len(l.Data) == 0 || bytes.Count(l.Data, []byte{byte(i)}) != len(l.Data) {
			t.Fatalf("entry %d: got %d bytes, %v", i, len(l.Data), err)
		}
	}
}

// crashImage returns a copy of a directory, as a kill of its process would leave it.
func crashImage(t *testing.T, path string) string {
	t.Helper()
	image := t.TempDir()
	must(t, os.CopyFS(image, os.DirFS(path)))
	return image
}

// When StoreLogs returns, raft-boltdb itself has the entries, also on a leader.
func TestNewLogIsBoltDB(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	d := mustOpen(t, path, "")
	defer d.close()
	d.store.overlaps = func() bool { t.Error("asked whether to write in the background"); return true }
	appendEntries(t, d, 5, 100)
	image := filepath.Join(crashImage(t, path), logFile)
	bolt, err := raftboltdb.New(raftboltdb.Options{Path: image, BoltOptions: &bbolt.Options{ReadOnly: true}})
	must(t, err)
	defer bolt.Close()
	wantEntries(t, bolt, 5)
	if files := journal.Paths(image); d.store.kind != LogStoreBoltDB || len(files) > 0 {
		t.Errorf("got store %q and files %q, want %q alone", d.store.kind, files, LogStoreBoltDB)
	}
}

// A killed node is started with each value of the option after each other one.
func TestMigration(t *testing.T) {
	t.Parallel()
	path, entries, want := t.TempDir(), uint64(0), LogStore("")
	for _, kind := range []LogStore{LogStoreWAL, "", LogStoreWAL, LogStoreBoltDB, "", LogStoreBoltDB, LogStoreWAL, LogStoreBoltDB} {
		if kind != "" {
			want = kind
		}
		d := mustOpen(t, path, kind)
		wantEntries(t, d.store, entries)
		if term, _ := d.store.GetUint64([]byte("CurrentTerm")); term != entries {
			t.Errorf("term: got %d, want %d", term, entries)
		}
		appendEntries(t, d, 2, 5000)
		entries += 2
		must(t, d.store.SetUint64([]byte("CurrentTerm"), entries))
		// These are the names that the releases know.
		name, files := "boltdb", []string{logFile, lastIndexFile}
		if want == LogStoreWAL {
			name, files = "boltdb+journal", []string{logFile, logFile + ".journal0", logFile + ".journal1"}
		}
		got := slices.DeleteFunc(d.dir.logFiles(), func(path string) bool { // it adds files as it needs them
			return want == LogStoreWAL && filepath.Base(path) > logFile+".journal1"
		})
		if d.store.kind != want || d.dir.identity().Log != name ||
			!slices.EqualFunc(got, files, func(a, b string) bool { return filepath.Base(a) == b }) {
			t.Errorf("option %q: got store %q, %q in node.json, files %q; want %q", kind, d.store.kind, d.dir.identity().Log, got, want)
		}
		path = crashImage(t, path)
		d.close()
	}
}

// A migration stops just before its commit point, or just after it.  The next start has every entry,
// whichever store it asks for.
func TestInterruptedMigration(t *testing.T) {
	t.Parallel()
	for i, from := range kinds {
		to := kinds[1-i]
		d := mustOpen(t, t.TempDir(), from)
		appendEntries(t, d, 5, 100)
		before := crashImage(t, d.dir.path)
		d.close()

		dir, err := openDirectory(before)
		must(t, err)
		obstacle := dir.file(identityFile + ".tmp")
		must(t, os.Mkdir(obstacle, 0o700))
		if _, err := openLogStore(dir, diskOptions(before, to)); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("from %s to %s", from, to)) {
			t.Fatalf("migration that cannot write node.json: got %v", err)
		}
		must(t, errors.Join(os.Remove(obstacle), dir.close()))
		after := crashImage(t, before)
		dir, err = openDirectory(after)
		must(t, err)
		must(t, errors.Join(dir.update(func(id *identity) error { id.setLogStore(to); return nil }), dir.close()))

		for image, has := range map[string]LogStore{before: from, after: to} {
			for _, kind := range []LogStore{"", from, to} {
				d := mustOpen(t, crashImage(t, image), kind)
				wantEntries(t, d.store, 5)
				if kind == "" && d.store.kind != has {
					t.Errorf("from %s to %s: got store %q, want %q", from, to, d.store.kind, has)
				}
				d.close()
			}
		}
	}
}

// A damaged write-ahead log is not migrated, and stays where it is.
func TestDamagedLogIsNotMigrated(t *testing.T) {
	t.Parallel()
	d := mustOpen(t, t.TempDir(), LogStoreWAL)
	appendEntries(t, d, 5, 100)
	path := crashImage(t, d.dir.path)
	d.close()
	overwrite(t, filepath.Join(path, logFile+".journal1"), func(b []byte) []byte { b[100] ^= 1; return b })
	if _, err := openDisk(diskOptions(path, LogStoreBoltDB)); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want %v", err, ErrDamaged)
	}
	if files := journal.Paths(filepath.Join(path, logFile)); len(files) != 2 {
		t.Errorf("files of the write-ahead log: got %q, want both", files)
	}
}

// raft.db is consistent and lacks its newest entries, as after damage that leads to an old page.
func TestLostTailIsDamage(t *testing.T) {
	t.Parallel()
	d := mustOpen(t, t.TempDir(), LogStoreBoltDB)
	appendEntries(t, d, 4, 100)
	old, err := os.ReadFile(d.dir.file(logFile))
	must(t, err)
	appendEntries(t, d, 1, 100)
	path := crashImage(t, d.dir.path)
	d.close()
	must(t, os.WriteFile(filepath.Join(path, logFile), old, 0o600))
	for _, kind := range kinds {
		if _, err := openDisk(diskOptions(path, kind)); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "had entry 5") {
			t.Errorf("open as %s: got %v, want %v", kind, err, ErrDamaged)
		}
	}
	if _, err := openLogToRead(&directory{path: path}); !errors.Is(err, ErrDamaged) {
		t.Errorf("read: got %v, want %v", err, ErrDamaged)
	}
}

// Neither a truncated log nor a bound that a power cut has torn or lost is taken for damage.
func TestBoundRaisesNoFalseAlarm(t *testing.T) {
	t.Parallel()
	d := mustOpen(t, t.TempDir(), LogStoreBoltDB)
	defer d.close()
	appendEntries(t, d, 5, 100)
	must(t, d.store.DeleteRange(4, 5))
	wantEntries(t, d.store, 3)
	for _, change := range []func(path string) error{
		func(string) error { return nil },
		os.Remove,
		func(path string) error { return os.Truncate(path, 5) },
		func(path string) error { return os.WriteFile(path, bytes.Repeat([]byte{7}, boundBytes), 0o600) },
	} {
		path := crashImage(t, d.dir.path)
		must(t, change(filepath.Join(path, lastIndexFile)))
		again := mustOpen(t, path, "")
		wantEntries(t, again.store, 3)
		again.close()
	}
}
