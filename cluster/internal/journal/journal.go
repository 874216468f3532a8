// Package journal puts a journal before raft's log store, so that a write costs one journey to the
// disk instead of two.
//
// The log store is bbolt.  Each of its commits waits for the disk twice, one time after the other,
// and writes whole pages.  The journal only writes the new entries behind those that it has.  When
// there are enough of them they move to the log store together, in the background.
//
// There are two files.  While the entries of one move, new ones go to the other.
package journal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

const (
	// moveBytes is how many bytes of entries a file gets before they move.  Both files together are
	// in memory.
	moveBytes = 4 << 20
	// largeWrite is the size of writes that go to the log store at once.  Most of their time goes
	// into the data itself, which would be written twice.  An event of 1 MiB is smaller: its
	// publisher waits less for the journal.
	largeWrite = 2 << 20
)

// Log is raft's log, of which the latest entries are in a journal.  Raft's few other values go to
// the log store directly.
type Log struct {
	raft.StableStore
	store Store
	// guard runs what the journal does in the background with the log store.
	guard func(func() error) error

	writing    sync.Mutex // held while entries are written or deleted; guards what follows
	files      [2]*file
	active     int    // the file that gets new entries; the other one has older ones, or none
	generation uint64 // of the active file
	moving     sync.WaitGroup
	failed     error // of the last move; read it after moving.Wait

	mu sync.RWMutex // guards what follows
	// entries are the latest ones, without a gap.  The first of them, as many as moved says, are in
	// the log store already.  They stay in memory for followers that are a little behind.
	entries []*raft.Log
	moved   int
}

// Store is a log store that a journal can stand before.
type Store interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// Paths returns the files of the journal that belongs to the log store with that path.
func Paths(path string) []string { return []string{path + ".journal0", path + ".journal1"} }

// Create makes an empty journal for the log store with that path.  The caller makes the names of
// its files durable.
func Create(path string) error {
	for _, name := range Paths(path) {
		f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
		if err != nil {
			return err
		}
		if err := errors.Join((&file{File: f}).finish(0), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// Open returns the log of a log store and its journal.  All entries that a crash has left in the
// journal move to the log store first.  The error is [ErrDamaged] if some cannot be read.
func Open(path string, s Store, guard func(func() error) error) (*Log, error) {
	l := &Log{StableStore: s, store: s, guard: guard}
	if err := l.open(path, os.O_RDWR); err != nil {
		return nil, err
	}
	if err := l.move(l.entries, l.files[0], l.files[1]); err != nil {
		return nil, errors.Join(err, l.closeFiles())
	}
	return l, nil
}

// OpenToRead is Open for a log in which nothing may change.
func OpenToRead(path string, s Store) (*Log, error) {
	l := &Log{StableStore: s, store: s}
	if err := l.open(path, os.O_RDONLY); err != nil {
		return nil, err
	}
	return l, nil
}

func (l *Log) open(path string, flag int) error {
	var entries [2][]*raft.Log
	for i, name := range Paths(path) {
		var err error
		if l.files[i], entries[i], err = openFile(name, flag); err != nil {
			return errors.Join(err, l.closeFiles())
		}
	}
	older := 0
	if l.files[0].generation > l.files[1].generation {
		older = 1
	}
	// A flipped bit in the log store may hide its latest pages, which nothing else would tell.
	last, err := l.store.LastIndex()
	if known := max(l.files[0].last, l.files[1].last); err == nil && last < known {
		err = fmt.Errorf("%w: %s ends with entry %d, and had entry %d", ErrDamaged, path, last, known)
	}
	if err != nil {
		return errors.Join(err, l.closeFiles())
	}
	l.active, l.entries = 1-older, append(entries[older], entries[1-older]...)
	if l.generation = l.files[l.active].generation; l.generation == 0 {
		// Begin anywhere, so that no client can guess what a record looks like, and put one into a
		// name.
		l.generation = rand.Uint64() >> 1
	}
	return nil
}

// StoreLog implements [raft.LogStore].
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	bytes := 0
	for _, e := range entries {
		bytes += size(e)
	}
	if bytes > largeWrite || !l.follows(entries[0].Index) {
		if err := l.empty(); err != nil {
			return err
		}
		l.forget()
	}
	if bytes > largeWrite {
		if err := l.store.StoreLogs(entries); err != nil {
			return err
		}
		if bytes <= moveBytes {
			l.remember(entries, true)
		}
		return nil
	}
	if f := l.files[l.active]; f.moved || f.end+int64(bytes) > moveBytes {
		if err := l.turn(); err != nil {
			return err
		}
	}
	if err := l.files[l.active].append(entries); err != nil {
		return err
	}
	l.remember(entries, false)
	return nil
}

// turn makes the other file the active one, and begins to move the entries of this one.
func (l *Log) turn() error {
	l.moving.Wait()
	if l.failed != nil {
		return l.failed
	}
	l.forget()
	full, entries := l.files[l.active], l.waiting()
	if !full.moved {
		l.moving.Go(func() {
			l.failed = l.guard(func() error { return l.move(entries, full) })
		})
	}
	l.active = 1 - l.active
	l.generation++
	return l.files[l.active].begin(l.generation)
}

// empty moves all entries to the log store.
func (l *Log) empty() error {
	l.moving.Wait()
	if l.failed != nil {
		return l.failed
	}
	return l.move(l.waiting(), l.files[l.active])
}

// move brings the first entries that wait for it to the log store.  They are all that the files
// have.
func (l *Log) move(entries []*raft.Log, files ...*file) error {
	if len(entries) > 0 {
		if err := l.store.StoreLogs(entries); err != nil {
			return err
		}
	}
	last, err := l.store.LastIndex()
	if err != nil {
		return err
	}
	for _, f := range files {
		if !f.moved {
			if err := f.finish(last); err != nil {
				return err
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.moved += len(entries)
	return nil
}

// DeleteRange implements [raft.LogStore].  What is deleted must not come back from the journal
// after a crash.
func (l *Log) DeleteRange(low, high uint64) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.moving.Wait()
	if w := l.waiting(); l.failed != nil || len(w) > 0 && w[0].Index <= high {
		if err := l.empty(); err != nil {
			return err
		}
	}
	l.forget()
	for _, f := range l.files {
		if f.last > 0 && f.last <= high {
			if err := f.finish(0); err != nil {
				return err
			}
		}
	}
	return l.store.DeleteRange(low, high)
}

// waiting returns the entries that are in the journal only, or are moving.
func (l *Log) waiting() []*raft.Log {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.entries[l.moved:]
}

// remember adds entries that were written.
func (l *Log) remember(entries []*raft.Log, moved bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, entries...)
	if moved {
		l.moved = len(l.entries)
	}
}

// forget drops the entries that are in the log store.
func (l *Log) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries, l.moved = slices.Clone(l.entries[l.moved:]), 0
}

// follows reports whether an entry with that index leaves no gap after the entries in memory.
func (l *Log) follows(index uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	n := len(l.entries)
	return n == 0 || l.entries[n-1].Index+1 == index
}

// FirstIndex implements [raft.LogStore].
func (l *Log) FirstIndex() (uint64, error) {
	waiting := l.waiting() // read first, since they may move meanwhile
	first, err := l.store.FirstIndex()
	if first == 0 && len(waiting) > 0 {
		first = waiting[0].Index
	}
	return first, err
}

// LastIndex implements [raft.LogStore].
func (l *Log) LastIndex() (uint64, error) {
	l.mu.RLock()
	if n := len(l.entries); n > 0 {
		defer l.mu.RUnlock()
		return l.entries[n-1].Index, nil
	}
	l.mu.RUnlock()
	return l.store.LastIndex()
}

// GetLog implements [raft.LogStore].
func (l *Log) GetLog(index uint64, entry *raft.Log) error {
	l.mu.RLock()
	if n := len(l.entries); n > 0 && index >= l.entries[0].Index && index <= l.entries[n-1].Index {
		*entry = *l.entries[index-l.entries[0].Index]
		l.mu.RUnlock()
		return nil
	}
	l.mu.RUnlock()
	return l.store.GetLog(index, entry)
}

// Close moves all entries to the log store and closes it.
func (l *Log) Close() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	var err error
	if l.guard != nil { // else nothing may change
		err = l.empty()
	}
	return errors.Join(err, l.closeFiles(), l.store.Close())
}

func (l *Log) closeFiles() error {
	var errs []error
	for _, f := range l.files {
		if f != nil && f.File != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}
