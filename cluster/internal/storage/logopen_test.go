package storage

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/wal"
)

var kinds = []Kind{BoltDB, WAL}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eachKind(t *testing.T, test func(*testing.T, Kind)) {
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			test(t, kind)
		})
	}
}

func testConfig(path string, kind Kind) Config {
	return Config{Path: path, Kind: kind, Logger: slog.New(slog.DiscardHandler), RaftLogger: func(*slog.Logger) hclog.Logger { return hclog.NewNullLogger() }}
}

func mustOpen(t *testing.T, path string, kind Kind) *Disk {
	t.Helper()
	d, err := Open(testConfig(path, kind))
	must(t, err)
	return d
}

// appendEntries appends n entries, one write each.
func appendEntries(t *testing.T, d *Disk, n, size int) {
	t.Helper()
	last, err := d.Log.LastIndex()
	must(t, err)
	for i := range uint64(n) {
		index := last + 1 + i
		must(t, d.Log.StoreLog(&raft.Log{Index: index, Term: 1, Type: raft.LogNoop, Data: bytes.Repeat([]byte{byte(index)}, size)}))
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

// When StoreLogs returns, raft-boltdb itself has the entries.
func TestBoltDBHasNoJournal(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	d := mustOpen(t, path, BoltDB)
	defer d.Close()
	appendEntries(t, d, 5, 100)
	image := filepath.Join(crashImage(t, path), LogFile)
	bolt, err := raftboltdb.New(raftboltdb.Options{Path: image, BoltOptions: &bbolt.Options{ReadOnly: true}})
	must(t, err)
	defer bolt.Close()
	wantEntries(t, bolt, 5)
	if files := wal.Paths(image); d.Log.Kind != BoltDB || len(files) > 0 {
		t.Errorf("got store %q and files %q, want %q alone", d.Log.Kind, files, BoltDB)
	}
}

// A killed node is started with each value of the option after each other one.
func TestMigration(t *testing.T) {
	t.Parallel()
	path, entries, want := t.TempDir(), uint64(0), WAL
	for _, kind := range []Kind{"", "", WAL, BoltDB, "", BoltDB, WAL, BoltDB} {
		if kind != "" {
			want = kind
		}
		d := mustOpen(t, path, kind)
		wantEntries(t, d.Log, entries)
		if term, _ := d.Log.GetUint64([]byte("CurrentTerm")); term != entries {
			t.Errorf("term: got %d, want %d", term, entries)
		}
		appendEntries(t, d, 2, 5000)
		entries += 2
		must(t, d.Log.SetUint64([]byte("CurrentTerm"), entries))
		// These are the names that the releases know.
		name, files := "boltdb", []string{LogFile, lastIndexFile}
		if want == WAL {
			name, files = "boltdb+journal", []string{LogFile, lastIndexFile, LogFile + ".journal0", LogFile + ".journal1"}
		}
		got := slices.DeleteFunc(d.Dir.logFiles(), func(path string) bool { // it adds files as it needs them
			return want == WAL && filepath.Base(path) > LogFile+".journal1"
		})
		if d.Log.Kind != want || d.Dir.Identity().Log != name ||
			!slices.EqualFunc(got, files, func(a, b string) bool { return filepath.Base(a) == b }) {
			t.Errorf("option %q: got store %q, %q in node.json, files %q; want %q", kind, d.Log.Kind, d.Dir.Identity().Log, got, want)
		}
		path = crashImage(t, path)
		d.Close()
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
		before := crashImage(t, d.Dir.Path)
		d.Close()

		dir, err := OpenDir(before)
		must(t, err)
		obstacle := dir.File(IdentityFile + ".tmp")
		must(t, os.Mkdir(obstacle, 0o700))
		if _, err := openLogStore(dir, testConfig(before, to)); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("from %s to %s", from, to)) {
			t.Fatalf("migration that cannot write node.json: got %v", err)
		}
		must(t, errors.Join(os.Remove(obstacle), dir.Close()))
		after := crashImage(t, before)
		dir, err = OpenDir(after)
		must(t, err)
		must(t, errors.Join(dir.Update(func(id *Identity) error { id.setKind(to); return nil }), dir.Close()))

		for image, has := range map[string]Kind{before: from, after: to} {
			for _, kind := range []Kind{"", from, to} {
				d := mustOpen(t, crashImage(t, image), kind)
				wantEntries(t, d.Log, 5)
				if kind == "" && d.Log.Kind != has {
					t.Errorf("from %s to %s: got store %q, want %q", from, to, d.Log.Kind, has)
				}
				d.Close()
			}
		}
	}
}

// A damaged write-ahead log is not migrated, and stays where it is.
func TestDamagedLogIsNotMigrated(t *testing.T) {
	t.Parallel()
	d := mustOpen(t, t.TempDir(), WAL)
	appendEntries(t, d, 5, 100)
	path := crashImage(t, d.Dir.Path)
	d.Close()
	file := filepath.Join(path, LogFile+".journal1")
	b, err := os.ReadFile(file)
	must(t, err)
	b[100] ^= 1
	must(t, os.WriteFile(file, b, 0o600))
	if _, err := Open(testConfig(path, BoltDB)); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want %v", err, ErrDamaged)
	}
	if files := wal.Paths(filepath.Join(path, LogFile)); len(files) != 2 {
		t.Errorf("files of the write-ahead log: got %q, want both", files)
	}
}

// The log is consistent and lacks its newest entries, as after damage that leads to an old page of
// raft.db, or that clears the end of the journal.
func TestLostTailIsDamage(t *testing.T) {
	t.Parallel()
	eachKind(t, testLostTailIsDamage)
}

func testLostTailIsDamage(t *testing.T, kind Kind) {
	d := mustOpen(t, t.TempDir(), kind)
	appendEntries(t, d, 4, 100)
	file := map[Kind]string{BoltDB: LogFile, WAL: LogFile + ".journal1"}[kind]
	old, err := os.ReadFile(d.Dir.File(file))
	must(t, err)
	appendEntries(t, d, 1, 100)
	path := crashImage(t, d.Dir.Path)
	d.Close()
	must(t, os.WriteFile(filepath.Join(path, file), old, 0o600))
	for _, kind := range kinds {
		if _, err := Open(testConfig(path, kind)); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "had entry 5") {
			t.Errorf("open as %s: got %v, want %v", kind, err, ErrDamaged)
		}
	}
	if _, err := OpenLogToRead(&Dir{Path: path, id: d.Dir.Identity()}); !errors.Is(err, ErrDamaged) {
		t.Errorf("read: got %v, want %v", err, ErrDamaged)
	}
	if now, err := os.ReadFile(filepath.Join(path, file)); kind == WAL && !bytes.Equal(now, old) {
		t.Errorf("the refused journal has changed: got %d bytes, %v, want %d", len(now), err, len(old))
	}
}

// Neither a truncated log nor a bound that a power cut has torn or lost is taken for damage.
func TestBoundRaisesNoFalseAlarm(t *testing.T) {
	t.Parallel()
	eachKind(t, testBoundRaisesNoFalseAlarm)
}

func testBoundRaisesNoFalseAlarm(t *testing.T, kind Kind) {
	d := mustOpen(t, t.TempDir(), kind)
	defer d.Close()
	appendEntries(t, d, 5, 100)
	must(t, d.Log.DeleteRange(4, 5))
	wantEntries(t, d.Log, 3)
	if err := d.Log.GetLog(4, new(raft.Log)); err != raft.ErrLogNotFound {
		t.Errorf("deleted entry: got %v, want %v", err, raft.ErrLogNotFound)
	}
	for _, change := range []func(path string) error{
		func(string) error { return nil },
		os.Remove,
		func(path string) error { return os.Truncate(path, 5) },
		func(path string) error { return os.WriteFile(path, bytes.Repeat([]byte{7}, boundBytes), 0o600) },
	} {
		path := crashImage(t, d.Dir.Path)
		must(t, change(filepath.Join(path, lastIndexFile)))
		again := mustOpen(t, path, "")
		wantEntries(t, again.Log, 3)
		again.Close()
	}
}

// fullStore is a store on a full disk.
type fullStore struct{ Backend }

func (fullStore) StoreLogs([]*raft.Log) error {
	return &os.PathError{Op: "write", Path: LogFile, Err: syscall.ENOSPC}
}

// A failed write keeps its cause, and its entry is not in the log.
func TestFailedWriteKeepsItsCause(t *testing.T) {
	t.Parallel()
	d := mustOpen(t, t.TempDir(), BoltDB)
	defer d.Close()
	log := d.Log.backend.(*boundedLog).Backend.(*boltLog)
	log.Backend = fullStore{log.Backend}
	if err := d.Log.StoreLog(&raft.Log{Index: 1}); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("write: got %v, want %v", err, syscall.ENOSPC)
	}
	if err := d.Log.GetLog(1, new(raft.Log)); err != raft.ErrLogNotFound {
		t.Errorf("read: got %v, want %v", err, raft.ErrLogNotFound)
	}
}
