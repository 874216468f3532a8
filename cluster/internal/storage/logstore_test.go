package storage

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A panic inside the log store, which is what bbolt does about damage, and a fault while reading
// its mapping, are errors.
func TestLogStorePanics(t *testing.T) {
	t.Parallel()
	var reported error
	s := &Log{Path: "raft.db", backend: panicking{}}
	fail := func(err error) { reported = err }
	s.fail.Store(&fail)
	if _, err := s.LastIndex(); !errors.Is(err, ErrDamaged) || !errors.Is(reported, ErrDamaged) {
		t.Errorf("panic: got %v, reported %v, want %v", err, reported, ErrDamaged)
	}
	if _, err := s.FirstIndex(); !errors.Is(err, ErrDamaged) {
		t.Errorf("after a panic: got %v, want %v", err, ErrDamaged)
	}
	if err := s.Close(); err != nil {
		t.Errorf("close after a panic: %v", err)
	}
}

type panicking struct{ Backend }

func (panicking) LastIndex() (uint64, error) { panic("page 7: not a leaf") }

// The states of a log beside a snapshot that ends with entry 10 of term 3, and whether the log must
// go (hashicorp/raft issue 697).
func TestRepair(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, kind Kind) {
		for _, test := range []struct {
			name    string
			first   uint64
			terms   []uint64 // each entry's term, starting at index first
			deleted bool
		}{
			{"empty log", 1, nil, false},
			{"shorter than the snapshot", 5, []uint64{2, 2, 2}, true},
			{"ends with it", 8, []uint64{3, 3, 3}, false},
			{"goes on in the same term", 8, []uint64{3, 3, 3, 3, 3}, false},
			{"goes on in a higher term", 8, []uint64{3, 3, 3, 4, 5}, false},
			{"begins after it", 11, []uint64{3, 3}, false},
			{"begins after it, with a higher term", 11, []uint64{4}, false},
			{"other term at its end", 8, []uint64{2, 2, 2, 2, 2}, true},
			{"other term at its end, and nothing after", 8, []uint64{2, 2, 2}, true},
			{"higher term at its end", 8, []uint64{3, 3, 4, 4}, true},
			{"begins after it, with a lower term", 11, []uint64{2, 2, 2}, true},
		} {
			t.Run(test.name, func(t *testing.T) {
				t.Parallel()
				d := mustOpen(t, t.TempDir(), kind)
				defer d.Close()
				s := d.Log
				for i, term := range test.terms {
					if err := s.StoreLog(&raft.Log{Index: test.first + uint64(i), Term: term, Type: raft.LogNoop}); err != nil {
						t.Fatal(err)
					}
				}
				deleted, err := s.Repair(Position{10, 3})
				if err != nil || deleted != test.deleted {
					t.Errorf("repair: got %v, %v, want %v", deleted, err, test.deleted)
				}
				last, err := s.LastIndex()
				if err != nil || (last == 0) != (test.deleted || len(test.terms) == 0) {
					t.Errorf("last index after repair: got %d, %v", last, err)
				}
				if err := s.Verify(10); err != nil {
					t.Errorf("verify after repair: %v", err)
				}
			})
		}
	})
}

func TestVerifyFindsGaps(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name    string
		indexes []uint64
		bad     bool
	}{
		{"no log", nil, false},
		{"all within the snapshot, with a gap", []uint64{3, 4, 8}, false},
		{"old entries, then those after the snapshot", []uint64{3, 4, 11, 12}, false},
		{"a gap after the snapshot", []uint64{12}, true},
		{"a gap later", []uint64{10, 11, 13}, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			s := &Log{Path: "raft.db", backend: struct {
				*raft.InmemStore
				io.Closer
			}{raft.NewInmemStore(), io.NopCloser(nil)}}
			for _, i := range test.indexes {
				if err := s.StoreLog(&raft.Log{Index: i, Term: 1, Type: raft.LogNoop}); err != nil {
					t.Fatal(err)
				}
			}
			if err := s.Verify(10); errors.Is(err, ErrDamaged) != test.bad {
				t.Errorf("verify: got %v, want damaged: %v", err, test.bad)
			}
		})
	}
}

func FuzzParseIdentity(f *testing.F) {
	id := Identity{Format: identityFormat, ID: "n-1", Log: boltLogName, Promise: &Promise{Cluster: "c", Members: []Peer{{"n-1", "h:1"}}}}
	id.Checksum, _ = id.sum()
	good, _ := json.Marshal(id)
	f.Add(good)
	f.Add([]byte("{}"))
	f.Fuzz(func(t *testing.T, b []byte) {
		id, err := parseIdentity(b)
		if err == nil && (id.ID == "" || id.Format != identityFormat) {
			t.Errorf("parse %q: got %+v without an error", b, id)
		}
	})
}

// A directory from before there was a write-ahead log has raft.db alone, and keeps its store.
func TestDirectoryOfFirstRelease(t *testing.T) {
	t.Parallel()
	d := mustOpen(t, t.TempDir(), BoltDB)
	appendEntries(t, d, 3, 10)
	d.Close()
	must(t, os.Remove(d.Dir.File(lastIndexFile)))
	read, err := OpenLogToRead(d.Dir)
	must(t, err)
	wantEntries(t, read, 3)
	must(t, read.Close())
	d = mustOpen(t, d.Dir.Path, "")
	defer d.Close()
	wantEntries(t, d.Log, 3)
	if d.Log.Kind != BoltDB {
		t.Errorf("store: got %q, want %q", d.Log.Kind, BoltDB)
	}
}

func TestFailedLogWriteIsObserved(t *testing.T) {
	t.Parallel()
	var failed []int
	s := &Log{backend: brokenStore{}, written: func(_ time.Duration, _, bytes int, err error) {
		if err != nil {
			failed = append(failed, bytes)
		}
	}}
	if err := s.StoreLog(&raft.Log{Index: 1, Data: []byte("four")}); err == nil {
		t.Fatal("no error from a disk that is full")
	}
	if len(failed) != 1 || failed[0] != 4 {
		t.Errorf("failed writes: got %v bytes, want one of 4", failed)
	}
}

type brokenStore struct{ Backend }

func (brokenStore) StoreLogs([]*raft.Log) error { return errors.New("disk full") }

func TestSnapshotThatIsGivenUp(t *testing.T) {
	t.Parallel()
	var observed []error
	store := &Snapshots{done: func(_ time.Duration, _ int64, err error) { observed = append(observed, err) }}
	sink := &Sink{SnapshotSink: &raft.DiscardSnapshotSink{}, store: store, start: time.Now()}
	for range 2 { // as raft does
		must(t, sink.Cancel())
	}
	if len(observed) != 1 || observed[0] == nil {
		t.Errorf("observed snapshots: got %v, want one that failed", observed)
	}
}

// slowBackend takes its time for each write.
type slowBackend struct {
	Backend
	entries, values time.Duration
}

func (b slowBackend) StoreLogs([]*raft.Log) error    { time.Sleep(b.entries); return nil }
func (b slowBackend) Set(_, _ []byte) error          { time.Sleep(b.values); return nil }
func (b slowBackend) SetUint64([]byte, uint64) error { time.Sleep(b.values); return nil }

// A write that hangs shows on the stopwatch, also if one of the other kind ends meanwhile.
func TestHungWritesAreTimed(t *testing.T) {
	t.Parallel()
	for name, store := range map[string]func(*Log) error{
		"term": func(s *Log) error { return s.SetUint64([]byte(voteTerm), 1) },
		"vote": func(s *Log) error { return s.Set([]byte(voteCandidate), nil) },
	} {
		for _, backend := range []slowBackend{{entries: time.Second, values: time.Hour}, {entries: time.Hour, values: time.Second}} {
			synctest.Test(t, func(t *testing.T) {
				s := &Log{backend: backend}
				go store(s)
				go s.StoreLog(&raft.Log{Index: 1})
				time.Sleep(time.Minute)
				during := s.Writing.Elapsed()
				time.Sleep(time.Hour)
				if after := s.Writing.Elapsed(); during != time.Minute || after != 0 {
					t.Errorf("%s, %+v: got %v and then %v, want a minute and then 0", name, backend, during, after)
				}
			})
		}
	}
}
