package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// memory is a log store that lives on when a journal is opened again.
type memory struct{ *raft.InmemStore }

func (memory) Close() error { return nil }

func entry(index, term uint64, bytes int) *raft.Log {
	l := &raft.Log{Index: index, Term: term, Data: make([]byte, bytes), AppendedAt: time.Unix(int64(index), 5)}
	for i := range l.Data {
		l.Data[i] = byte(index)
	}
	return l
}

// small makes a journal of which tests use all files.
var small = limits{fileBytes: 4000, files: 5, closeBytes: 16000}

func open(t *testing.T, path string, s Store, guard func(func() error) error) *Log {
	t.Helper()
	l, err := Open(path, s, guard)
	if err != nil {
		t.Fatal(err)
	}
	l.limits = small
	t.Cleanup(func() {
		l.moving.Wait()
		l.CloseFiles()
	})
	return l
}

func run(f func() error) error { return f() }

// entriesOf returns all that a log has.
func entriesOf(t *testing.T, s raft.LogStore) []raft.Log {
	t.Helper()
	first, err := s.FirstIndex()
	last, err2 := s.LastIndex()
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	var all []raft.Log
	for i := first; i > 0 && i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err != nil {
			t.Fatalf("entry %d of %d to %d: %v", i, first, last, err)
		}
		all = append(all, l)
	}
	return all
}

// A log with a journal always has the entries of one without, also after crashes.  Some of them
// come while entries move.
func TestTwin(t *testing.T) {
	t.Parallel()
	for seed := range uint64(max(tier.Samples(8), 1)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			path := created(t)
			twin, behind := raft.NewInmemStore(), &failing{memory: memory{raft.NewInmemStore()}}
			l := open(t, path, behind, run)
			var old []*raft.Log // were deleted from the beginning, and may come back
			crash := func() {
				l.moving.Wait()
				behind.fails = false
				l = open(t, path, behind, run)
				first, _ := l.FirstIndex()
				back := slices.DeleteFunc(old, func(e *raft.Log) bool { return first == 0 || e.Index < first })
				twin = storeOf(t, back, twin)
				old = nil
			}
			for step := range 300 {
				first, _ := twin.FirstIndex()
				last, _ := twin.LastIndex()
				change := func(s raft.LogStore) error { return nil }
				var deleted []*raft.Log
				switch n := random.IntN(40); {
				case n == 0: // the next move ends with a crash
					l.moving.Wait()
					behind.fails, behind.stores = true, random.IntN(2) == 0
				case n == 1:
					crash()
				case n == 2:
					if err := l.Close(); err != nil && !errors.Is(err, errCrash) {
						t.Fatal(err)
					}
					crash()
				case n <= 4 && last > 0: // a snapshot replaces what is old
					high := first + uint64(random.IntN(int(last-first+1)))
					change = func(s raft.LogStore) error { return s.DeleteRange(first, high) }
					for _, e := range entriesOf(t, twin)[:high-first+1] {
						deleted = append(deleted, &e)
					}
				case n == 5 && last > 0: // another leader had other entries
					low := first + uint64(random.IntN(int(last-first+1)))
					change = func(s raft.LogStore) error { return s.DeleteRange(low, last) }
				default:
					var logs []*raft.Log
					bytes := []int{1, 100, 100, 500, 500, 2000}[random.IntN(6)]
					for range 1 + random.IntN(5) {
						last++
						logs = append(logs, entry(last, uint64(step), bytes))
					}
					change = func(s raft.LogStore) error { return s.StoreLogs(logs) }
				}
				if err := change(l); errors.Is(err, errCrash) {
					crash()
				} else if err := errors.Join(err, change(twin)); err != nil {
					t.Fatal(err)
				} else if old = append(old, deleted...); len(entriesOf(t, twin)) == 0 {
					old = nil
				}
				if got, want := entriesOf(t, l), entriesOf(t, twin); !reflect.DeepEqual(got, want) {
					t.Fatalf("step %d: got %d entries, want %d", step, len(got), len(want))
				}
			}
		})
	}
}

var errCrash = errors.New("crash")

// failing is a log store whose writes may end with a crash, before or after they are stored.
type failing struct {
	memory
	fails, stores bool
}

func (s *failing) StoreLogs(entries []*raft.Log) error {
	if !s.fails || s.stores {
		if first, _ := s.FirstIndex(); entries[0].Index < first {
			// This store would not notice that it begins earlier now.  It gets all of them again.
			_ = s.DeleteRange(first, entries[len(entries)-1].Index)
		}
		_ = s.memory.StoreLogs(entries) // it never fails
	}
	if s.fails {
		return errCrash
	}
	return nil
}

// storeOf returns a store with some entries, and then those of another one.
func storeOf(t *testing.T, entries []*raft.Log, rest raft.LogStore) *raft.InmemStore {
	for _, e := range entriesOf(t, rest) {
		entries = append(entries, &e)
	}
	s := raft.NewInmemStore()
	_ = s.StoreLogs(entries) // it never fails
	return s
}

// created returns the path of a new journal.
func created(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "log")
	if err := Create(path); err != nil {
		t.Fatal(err)
	}
	return path
}

// fill writes the entries from first to last, of which four fit into a file.
func fill(t *testing.T, l *Log, first, last uint64) {
	t.Helper()
	for i := first; i <= last; i++ {
		if err := l.StoreLog(entry(i, 1, 900)); err != nil {
			t.Fatal(err)
		}
	}
	l.moving.Wait()
}

// Entries get to the log store only if the journal is full, or closed.
func TestEntriesMoveLate(t *testing.T) {
	t.Parallel()
	path, behind := created(t), memory{raft.NewInmemStore()}
	l := open(t, path, behind, run)
	check := func(when string, stored, files int) {
		t.Helper()
		if got := len(entriesOf(t, behind)); got != stored || len(Paths(path)) != files {
			t.Errorf("%s: got %d entries in the log store and %d files, want %d and %d", when, got, len(Paths(path)), stored, files)
		}
	}
	for last := uint64(10); last <= 100; last += 10 {
		fill(t, l, last-9, last)
		if err := l.DeleteRange(0, last-2); err != nil {
			t.Fatal(err)
		}
	}
	check("with snapshots", 0, 4)
	fill(t, l, 101, 105)
	if err := l.DeleteRange(102, 105); err != nil {
		t.Fatal(err)
	}
	check("after a change of leaders", 0, 4)
	fill(t, l, 102, 117)
	check("without snapshots", 3, small.files)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	check("closed", 19, minFiles)
	for _, name := range Paths(path) {
		if b, err := os.ReadFile(name); err != nil || !strings.HasPrefix(string(b), "pyrojnl\x01") {
			t.Errorf("%s: got % x, %v; want a header that earlier versions read", name, b[:min(len(b), 8)], err)
		}
	}
}

// A graceful stop leaves many entries where they are.
func TestCloseKeepsFullJournal(t *testing.T) {
	t.Parallel()
	path, behind := created(t), memory{raft.NewInmemStore()}
	l := open(t, path, behind, run)
	l.limits.closeBytes = small.fileBytes
	fill(t, l, 1, 16)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	moved, all := entriesOf(t, behind), entriesOf(t, open(t, path, behind, run))
	if len(moved) != 0 || len(all) != 16 {
		t.Errorf("got %d entries, and %d in the log store, want 16 and 0", len(all), len(moved))
	}
}

// A write that failed may be on the disk.  The same entry behind it would look like damage.
func TestWriteAfterFailedOne(t *testing.T) {
	t.Parallel()
	path, behind := created(t), memory{raft.NewInmemStore()}
	l := open(t, path, behind, run)
	fill(t, l, 1, 2)
	writable := l.active.File
	readOnly, err := os.Open(writable.Name())
	if err != nil {
		t.Fatal(err)
	}
	defer readOnly.Close()
	for _, l.active.File = range []*os.File{readOnly, writable} {
		if err := l.StoreLog(entry(3, 1, 9)); err == nil {
			t.Error("got no error, want that of the first write")
		}
	}
	if got := entriesOf(t, open(t, path, behind, run)); len(got) != 2 {
		t.Errorf("opened again: got %d entries, want 2", len(got))
	}
}

// Followers read while files are used again.
func TestReadWhileWriting(t *testing.T) {
	t.Parallel()
	l := open(t, created(t), memory{raft.NewInmemStore()}, run)
	fill(t, l, 1, 20)
	var done atomic.Bool
	var reader sync.WaitGroup
	defer reader.Wait()
	defer done.Store(true)
	reader.Go(func() {
		for !done.Load() {
			first, _ := l.bounds()
			var got raft.Log
			if err := l.GetLog(first, &got); err != nil || !reflect.DeepEqual(&got, entry(first, 1, 900)) {
				t.Errorf("entry %d: got entry %d, %v", first, got.Index, err)
				return
			}
		}
	})
	fill(t, l, 21, 500)
}

// slowDeletes is a log store whose deletions wait for the test.
type slowDeletes struct {
	memory
	begun, mayEnd chan struct{}
}

func (s slowDeletes) DeleteRange(low, high uint64) error {
	close(s.begun)
	<-s.mayEnd
	return s.memory.DeleteRange(low, high)
}

// Appends go on, also into a further file, while the deletion of a prefix waits for the disk.
func TestAppendWhileFreeing(t *testing.T) {
	t.Parallel()
	path := created(t)
	synctest.Test(t, func(t *testing.T) { // an append that waits is a deadlock here
		behind := slowDeletes{memory{raft.NewInmemStore()}, make(chan struct{}), make(chan struct{})}
		l := open(t, path, behind, run)
		fill(t, l, 1, 2)
		if err := l.empty(); err != nil {
			t.Fatal(err)
		}
		fill(t, l, 3, 10)
		deleted := make(chan error)
		go func() { deleted <- l.DeleteRange(1, 6) }()
		<-behind.begun
		fill(t, l, 11, 16)
		close(behind.mayEnd)
		if err := <-deleted; err != nil {
			t.Fatal(err)
		}
		fill(t, l, 17, 20)
		for _, log := range []*Log{l, open(t, path, behind, run)} {
			if got := entriesOf(t, log); len(got) != 14 || got[0].Index != 7 {
				t.Errorf("got %d entries, want those from 7 to 20", len(got))
			}
		}
	})
}

// A node that is killed after any of the moves of a graceful stop has all entries.
func TestKillWhileClosing(t *testing.T) {
	t.Parallel()
	path := created(t)
	type image struct {
		path  string
		store Store
	}
	var images []image
	behind := &observed{memory: memory{raft.NewInmemStore()}}
	l := open(t, path, behind, run)
	fill(t, l, 1, 16)
	want := entriesOf(t, l)
	behind.observe = func() {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(filepath.Dir(path))); err != nil {
			t.Fatal(err)
		}
		images = append(images, image{filepath.Join(dir, "log"), memory{storeOf(t, nil, behind)}})
	}
	if err := l.Close(); err != nil || len(images) != 8 {
		t.Fatalf("close: got %d images, %v, want two for each of four files", len(images), err)
	}
	for i, killed := range images {
		if got := entriesOf(t, open(t, killed.path, killed.store, run)); !reflect.DeepEqual(got, want) {
			t.Errorf("kill %d: got %d entries, want %d", i, len(got), len(want))
		}
	}
}

// observed is a log store that calls observe before and after each write.
type observed struct {
	memory
	observe func()
}

func (s *observed) StoreLogs(entries []*raft.Log) error {
	s.observe()
	defer s.observe()
	return s.memory.StoreLogs(entries)
}

// Damage is found in files that have entries before the latest ones, at the start and later.
func TestDamageOfOlderFiles(t *testing.T) {
	t.Parallel()
	flip := func(p location) error {
		_, err := p.file.WriteAt([]byte{0xff}, int64(p.at+p.size-1))
		return err
	}
	remove := func(p location) error { return os.Remove(p.file.Name()) }
	for _, test := range []struct {
		name   string
		index  uint64
		damage func(location) error
		read   error
	}{
		{"first entry of a file", 5, flip, ErrDamaged},
		{"last entry of a file", 8, flip, ErrDamaged},
		{"file in the middle is missing", 9, remove, nil},
		{"newest file is missing", 16, remove, nil},
	} {
		path, behind := created(t), memory{raft.NewInmemStore()}
		l := open(t, path, behind, run)
		fill(t, l, 1, 16)
		_, p := l.find(test.index)
		if err := test.damage(p); err != nil {
			t.Fatal(err)
		}
		if err := l.GetLog(test.index, new(raft.Log)); !errors.Is(err, test.read) {
			t.Errorf("%s: read: got %v, want %v", test.name, err, test.read)
		}
		if _, err := OpenToRead(path, behind); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: open: got %v, want %v", test.name, err, ErrDamaged)
		}
	}
}

// written returns the path of a journal whose active file has three entries, and the places where
// their records end.
func written(t *testing.T) (path, active string, ends []int64) {
	path = created(t)
	l := open(t, path, memory{raft.NewInmemStore()}, run)
	for i := range uint64(3) {
		if err := l.StoreLog(entry(i+1, 1, 30)); err != nil {
			t.Fatal(err)
		}
		ends = append(ends, l.active.end)
	}
	return path, l.active.Name(), ends
}

func TestInterruptedWrite(t *testing.T) {
	t.Parallel()
	path, active, ends := written(t)
	good, err := os.ReadFile(active)
	if err != nil {
		t.Fatal(err)
	}
	for at := ends[1]; at < ends[2]; at++ {
		bad := append([]byte(nil), good...)
		clear(bad[at:])
		if err := os.WriteFile(active, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := OpenToRead(path, memory{raft.NewInmemStore()})
		if err != nil {
			t.Fatalf("written to %d: %v", at, err)
		}
		if got := entriesOf(t, l); len(got) != 2 {
			t.Errorf("written to %d: got %d entries, want the 2 before the last", at, len(got))
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestDamage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	path, active, ends := written(t)
	good, err := os.ReadFile(active)
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string) {
		t.Helper()
		if _, err := OpenToRead(path, memory{raft.NewInmemStore()}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v, want %v", what, err, ErrDamaged)
		}
	}
	for at := range ends[1] {
		bad := append([]byte(nil), good...)
		bad[at] ^= 1
		if err := os.WriteFile(active, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		check(fmt.Sprintf("bit flipped at %d", at))
	}
	if err := os.Truncate(active, 0); err != nil {
		t.Fatal(err)
	}
	check("empty file")
	if err := os.Remove(active); err != nil {
		t.Fatal(err)
	}
	check("missing file")
}

// A log store that lost its newest entries is damaged, unless they were deleted.
func TestLogStoreWithoutItsEnd(t *testing.T) {
	t.Parallel()
	for _, deleted := range []bool{false, true} {
		path, behind := created(t), memory{raft.NewInmemStore()}
		l := open(t, path, behind, run)
		err := errors.Join(l.StoreLogs([]*raft.Log{entry(1, 1, 9), entry(2, 1, 9), entry(3, 1, 9)}), l.empty())
		if deleted {
			err = errors.Join(err, l.DeleteRange(3, 3))
		} else {
			err = errors.Join(err, behind.DeleteRange(3, 3))
		}
		if err := errors.Join(err, l.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenToRead(path, behind); errors.Is(err, ErrDamaged) == deleted || deleted && err != nil {
			t.Errorf("entry 3 was deleted: %t; open: got %v", deleted, err)
		}
	}
}

func FuzzRecords(f *testing.F) {
	f.Add(appendEntry(nil, entry(3, 2, 10)))
	f.Fuzz(func(t *testing.T, b []byte) {
		for len(b) > 0 {
			l, rest := parseEntry(b)
			if l == nil {
				return
			}
			if again := appendEntry(nil, l); string(again) != string(b[:len(b)-len(rest)]) {
				t.Fatalf("entry % x: written again as % x", b, again)
			}
			b = rest
		}
	})
}
