// Package wal is the journal in front of raft-boltdb, with which an entry costs one disk sync.
// raft-boltdb, the backing store, keeps the term, the vote and the older entries.
//
// Each commit of bbolt syncs twice in a row, and writes whole pages.  The journal only appends, to
// one file after the other.  Usually a snapshot makes a file's entries obsolete before all files are
// full, and the file is reused.  Otherwise the oldest entries move to the backing store in the
// background.  Close moves all of them if they are few.
//
// The journal takes an incomplete end for a write that a crash has interrupted.  To detect a lost end,
// the caller must keep a bound of the last index elsewhere.
package wal

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/atomicfile"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
)

// limits say how large a journal gets.
type limits struct {
	// fileBytes is about how many bytes of entries a file gets.  It also limits the cache of recent
	// entries.
	fileBytes int64
	files     int
	// closeBytes is how many bytes of entries Close moves at most.  In the backing store they take two
	// or three times the room, so a full journal could outlast the time for a graceful stop, or fill
	// the disk.
	closeBytes int64
}

// MaxBytes is about how large a journal gets.  That is room for what compaction leaves in the log of a
// node with many events.
const MaxBytes = 128 << 20

var defaultLimits = limits{fileBytes: MaxBytes / 32, files: 32, closeBytes: 8 << 20}

// minFiles is how many files a new or emptied journal has.
const minFiles = 2

// Log is raft's log, with the newest entries in the write-ahead log and the older ones in the
// backing store.  The stable store is the backing store's.
type Log struct {
	raft.StableStore
	store  Store
	path   string
	limits limits
	// guard wraps background writes to the log store.  It is nil in read-only mode.
	guard func(func() error) error

	// The locks are taken in this order: writing, freeing, a file's header, mu.

	// writing is held while entries are appended, or the end of the log is deleted.  It guards what
	// follows, and the records of the files.
	writing    chanlock.Mutex
	active     *file  // receives new entries; nil if the next write must rotate
	generation uint64 // the latest generation of any file
	record     []byte // buffer for the next record
	moving     sync.WaitGroup
	// unwritten is the error of a failed write.  The file's content is then unknown, so later writes
	// fail too.
	unwritten error

	// freeing is held while entries leave the journal or the log store, and guards failed.  Appends need
	// it only when every file is full, so they go on while a prefix is deleted.
	freeing chanlock.Mutex
	failed  error // error of a background move

	mu    sync.RWMutex // guards what follows
	files []*file      // indexed by file number; changed with writing held, too
	spare []*file      // files without entries
	// locations holds the positions of consecutive entries, starting at the index first.
	first     uint64
	locations []location
	// recent are the last entries, for followers that are a little behind, and recentBytes their
	// size.
	recent      []*raft.Log
	recentBytes int64
}

// Store is the backing store of a write-ahead log.
type Store interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

func pathOf(path string, number int) string { return fmt.Sprint(path, ".journal", number) }

// Paths returns the existing files of the write-ahead log for the store at path.
func Paths(path string) (paths []string) {
	for number := range defaultLimits.files {
		if _, err := os.Lstat(pathOf(path, number)); err == nil {
			paths = append(paths, pathOf(path, number))
		}
	}
	return paths
}

// Create creates an empty write-ahead log for the store at path.  The caller syncs the directory.
func Create(path string) error {
	for number := range minFiles {
		f, err := createFile(pathOf(path, number))
		if err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	return nil
}

// Open returns the log made of s, whose file is at path, and its write-ahead log.  Background
// writes to s run inside guard.  The error is [ErrDamaged] if entries are lost.
func Open(path string, s Store, guard func(func() error) error) (*Log, error) {
	l := &Log{StableStore: s, store: s, path: path, limits: defaultLimits, guard: guard}
	if err := l.open(os.O_RDWR); err != nil {
		return nil, errors.Join(err, l.CloseFiles())
	}
	for _, f := range l.files {
		// A process that was killed may have written entries that are not on the disk yet.
		if err := host.SyncData(f.File); err != nil {
			return nil, errors.Join(err, l.CloseFiles())
		}
	}
	return l, nil
}

// Drain moves all entries to the log store, which stays open, and closes the journal.  The journal is
// valid after an error or a crash at any point, and has no entry once Drain has returned nil.
func (l *Log) Drain() error { return errors.Join(l.empty(), l.CloseFiles()) }

// OpenToRead is Open in read-only mode.
func OpenToRead(path string, s Store) (*Log, error) {
	l := &Log{StableStore: s, store: s, path: path}
	if err := l.open(os.O_RDONLY); err != nil {
		return nil, errors.Join(err, l.CloseFiles())
	}
	return l, nil
}

func (l *Log) open(flag int) error {
	var known uint64
	for number := 0; number == 0 || number < l.files[0].count; number++ {
		f, err := openFile(pathOf(l.path, number), flag)
		if err != nil {
			return err
		}
		l.files = append(l.files, f)
		known, l.generation = max(known, f.last), max(l.generation, f.generation)
	}
	// A flipped bit in the log store may hide its latest pages, and only this check would detect
	// that.
	last, err := l.store.LastIndex()
	if err != nil {
		return err
	}
	if last < known {
		return fmt.Errorf("%w: %s ends with entry %d, and had entry %d", ErrDamaged, l.path, last, known)
	}
	// The generation continues at a random number.  So no client can forge a record inside a name
	// that it registers, and a record whose header a crash has lost never matches a later
	// generation.
	if l.generation == 0 {
		l.generation = rand.Uint64() >> 1
	}
	l.generation += rand.Uint64N(1 << 32)

	oldestFirst := func(a, b *file) int { return cmp.Compare(a.generation, b.generation) }
	for _, f := range slices.SortedFunc(slices.Values(l.files), oldestFirst) {
		first, places, err := f.scan()
		switch {
		case err != nil:
			return err
		case len(places) == 0:
			l.spare = append(l.spare, f)
		case !l.follows(first):
			return fmt.Errorf("%w: %s: entry %d after entry %d", ErrDamaged, f.Name(), first, l.next()-1)
		default:
			l.remember(first, places, nil)
		}
	}
	return nil
}

// StoreLog implements [raft.LogStore].
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].  The entries must be consecutive.  After a failed write, all
// later calls fail.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	if l.unwritten != nil {
		return l.unwritten
	}
	if !l.follows(entries[0].Index) {
		if err := l.empty(); err != nil {
			return err
		}
	}
	var bytes int64
	for _, e := range entries {
		bytes += size(e)
	}
	// A file takes a write of which half fits.  Otherwise events of 1 MiB would leave a quarter of each
	// file empty, and overflow the journal before each snapshot.
	if l.active == nil || l.active.end+bytes/2 > l.limits.fileBytes {
		if err := l.rotate(); err != nil {
			return err
		}
	}
	record, places := l.active.encode(l.record[:0], entries)
	l.record = record
	if cap(record) > maxKeptRecord {
		l.record = nil
	}
	l.unwritten = l.active.append(record)
	if l.unwritten != nil {
		return l.unwritten
	}
	l.remember(entries[0].Index, places, entries)
	return nil
}

// maxKeptRecord is the largest buffer that is kept for the next record: enough for an event of 1 MiB.
const maxKeptRecord = 2 << 20

// rotate starts the next file.  If that is the last one that the limits allow, the entries of the
// oldest start moving to the backing store.
func (l *Log) rotate() error {
	l.moving.Wait()
	l.active = nil
	if err := l.needSpare(); err != nil {
		return err
	}
	f := l.takeSpare()
	l.generation++
	if err := f.begin(l.generation); err != nil {
		l.addSpare(f)
		return err
	}
	l.active = f
	if !l.hasSpare() && len(l.files) >= l.limits.files {
		l.moving.Go(func() {
			l.freeing.Lock()
			defer l.freeing.Unlock()
			l.failed = l.guard(l.freeFileLocked)
		})
	}
	return nil
}

// needSpare returns when there is a spare file.
func (l *Log) needSpare() error {
	switch {
	case l.hasSpare():
		return nil
	case len(l.files) < l.limits.files:
		return l.addFile()
	}
	// The background move has failed, or a crash has interrupted it.
	l.freeing.Lock()
	defer l.freeing.Unlock()
	return l.freeFileLocked()
}

// freeFileLocked moves the entries of the oldest file, unless a deletion has freed a file meanwhile.  The
// caller holds freeing.
func (l *Log) freeFileLocked() error {
	if l.failed != nil || l.hasSpare() {
		return l.failed
	}
	return l.moveOldest()
}

func (l *Log) hasSpare() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.spare) > 0
}

func (l *Log) addSpare(f *file) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spare = append(l.spare, f)
}

func (l *Log) takeSpare() *file {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.spare[len(l.spare)-1]
	l.spare = l.spare[:len(l.spare)-1]
	return f
}

// addFile creates a spare file.  The first file's header counts it before it gets entries, so that
// its loss is detected.
func (l *Log) addFile() error {
	f, err := createFile(pathOf(l.path, len(l.files)))
	if err != nil {
		return err
	}
	if err := atomicfile.SyncDir(filepath.Dir(l.path)); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := l.files[0].saveHeader(func(h *header) { h.count = len(l.files) + 1 }); err != nil {
		return errors.Join(err, f.Close())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files, l.spare = append(l.files, f), append(l.spare, f)
	return nil
}

// empty moves all entries to the log store, and truncates their files.
func (l *Log) empty() error {
	l.moving.Wait()
	l.freeing.Lock()
	defer l.freeing.Unlock()
	if l.failed != nil {
		return l.failed
	}
	l.active = nil
	for f, _, _ := l.oldest(); f != nil; f, _, _ = l.oldest() {
		if err := l.moveOldest(); err != nil {
			return err
		}
		if err := f.truncate(); err != nil {
			return err
		}
	}
	return nil
}

// oldest returns the file that has the first entries, the index of the first one, and where they
// are.  The file is nil if the journal has none.
func (l *Log) oldest() (f *file, first uint64, places []location) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.locations) == 0 {
		return nil, 0, nil
	}
	f = l.locations[0].file
	n := slices.IndexFunc(l.locations, func(p location) bool { return p.file != f })
	if n < 0 {
		n = len(l.locations)
	}
	return f, l.first, l.locations[:n]
}

// moveOldest brings the entries of the oldest file to the log store.  The caller holds freeing.
func (l *Log) moveOldest() error {
	f, first, places := l.oldest()
	entries, err := f.read(places...)
	if err != nil {
		return err
	}
	if err := l.store.StoreLogs(entries); err != nil {
		return err
	}
	last, err := l.store.LastIndex()
	if err != nil {
		return err
	}
	return l.release(f, first+uint64(len(places)), last)
}

// release makes a spare of the oldest file, whose entries end before next.  last is for
// [file.finish].
func (l *Log) release(f *file, next, last uint64) error {
	if err := f.finish(last); err != nil {
		return err
	}
	l.forget(next)
	l.addSpare(f)
	return nil
}

// DeleteRange implements [raft.LogStore], for a prefix or a suffix of the log.
//
// A crash in its midst leaves the log as if fewer entries had been deleted.  A deleted prefix may
// reappear after a crash even when DeleteRange has returned, a deleted suffix never.  The whole log
// counts as a suffix.
func (l *Log) DeleteRange(low, high uint64) error {
	if isPrefix, err := l.deleteIfPrefix(low, high); isPrefix || err != nil {
		return err
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	l.moving.Wait()
	l.freeing.Lock()
	defer l.freeing.Unlock()
	last, err := l.LastIndex()
	if err := errors.Join(l.failed, l.unwritten, err); err != nil {
		return err
	}
	if high < last {
		return fmt.Errorf("journal: entries %d to %d are in the middle of the log", low, high)
	}
	return l.deleteFrom(low)
}

// deleteIfPrefix deletes a range that has the first entry and not the last one.  Appends go on meanwhile.
func (l *Log) deleteIfPrefix(low, high uint64) (isPrefix bool, err error) {
	l.freeing.Lock()
	defer l.freeing.Unlock()
	first, err1 := l.FirstIndex()
	last, err2 := l.LastIndex()
	if err := errors.Join(l.failed, err1, err2); err != nil || low > first || high >= last {
		return false, err
	}
	return true, l.deleteUpTo(high)
}

// deleteUpTo deletes a prefix of the log. high must be below the last index, so the file that
// gets new entries is never released.  Each header is durable before the next one changes, or a power
// cut could leave a gap.
func (l *Log) deleteUpTo(high uint64) error {
	if err := l.deleteStored(0, high); err != nil {
		return err
	}
	for f, first, places := l.oldest(); f != nil && first <= high; f, first, places = l.oldest() {
		next := first + uint64(len(places))
		if high+1 < next {
			l.forget(high + 1)
		} else if err := l.release(f, next, 0); err != nil {
			return err
		}
	}
	return nil
}

// deleteFrom deletes the entries from the index low on.
func (l *Log) deleteFrom(low uint64) error {
	for n := len(l.locations); n > 0 && l.next() > low; n = len(l.locations) {
		f := l.locations[n-1].file
		kept := slices.IndexFunc(l.locations, func(p location) bool { return p.file == f })
		l.active = nil
		if low > l.first+uint64(kept) {
			l.unwritten = f.saveHeader(func(h *header) { h.cut = low })
			kept = int(low - l.first)
		} else {
			l.unwritten = f.finish(0)
			l.addSpare(f)
		}
		if l.unwritten != nil {
			return l.unwritten
		}
		l.keep(kept)
	}
	return l.deleteStored(low, math.MaxUint64)
}

// deleteStored deletes entries of the log store.
func (l *Log) deleteStored(low, high uint64) error {
	first, err1 := l.store.FirstIndex()
	last, err2 := l.store.LastIndex()
	if err := errors.Join(err1, err2); err != nil || last == 0 || high < first || low > last {
		return err
	}
	l.mu.RLock()
	files := l.files
	l.mu.RUnlock()
	for _, f := range files {
		if err := f.forgetLast(high); err != nil {
			return err
		}
	}
	return l.store.DeleteRange(max(low, first), min(high, last))
}

// remember indexes entries that are on disk, starting at the index first. entries is nil if an
// earlier process wrote them.
func (l *Log) remember(first uint64, places []location, entries []*raft.Log) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.locations) == 0 {
		l.first = first
	}
	l.locations, l.recent = append(l.locations, places...), append(l.recent, entries...)
	for _, e := range entries {
		l.recentBytes += size(e)
	}
	l.trimLocked()
}

// forget drops the entries before the one with the index next.
func (l *Log) forget(next uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first, l.locations = next, l.locations[next-l.first:]
	l.trimLocked()
}

// keep drops all but the first n entries.
func (l *Log) keep(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.locations, l.recent, l.recentBytes = l.locations[:n], nil, 0
}

// trimLocked evicts cached entries that exceed the size limit, or have left the journal.
func (l *Log) trimLocked() {
	for len(l.recent) > len(l.locations) || l.recentBytes > l.limits.fileBytes {
		l.recentBytes -= size(l.recent[0])
		l.recent[0], l.recent = nil, l.recent[1:]
	}
}

// next returns the index after the journal's last entry.  The caller holds mu, or is the only
// goroutine that changes locations.
func (l *Log) next() uint64 { return l.first + uint64(len(l.locations)) }

// follows reports whether an entry with that index would continue the journal without a gap.
func (l *Log) follows(index uint64) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.locations) == 0 || index == l.next()
}

// bounds returns the indexes of the first and the last entry of the journal, or zeros.
func (l *Log) bounds() (first, last uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.locations) == 0 {
		return 0, 0
	}
	return l.first, l.next() - 1
}

// FirstIndex implements [raft.LogStore].
func (l *Log) FirstIndex() (uint64, error) {
	// Read the journal before the store, or entries that move in between would be missed in both.
	own, _ := l.bounds()
	stored, err := l.store.FirstIndex()
	if own == 0 || stored == 0 {
		return max(own, stored), err
	}
	return min(own, stored), err
}

// LastIndex implements [raft.LogStore].
func (l *Log) LastIndex() (uint64, error) {
	// Read the journal before the store, as in FirstIndex.
	_, own := l.bounds()
	stored, err := l.store.LastIndex()
	return max(own, stored), err
}

// GetLog implements [raft.LogStore].  The error is [ErrDamaged] if a file of the journal is corrupt.
func (l *Log) GetLog(index uint64, entry *raft.Log) error {
	for {
		known, p := l.find(index)
		if known != nil {
			*entry = *known
			return nil
		}
		if p.file == nil {
			return l.store.GetLog(index, entry)
		}
		read, err := p.file.read(p)
		if err == nil {
			*entry = *read[0]
			return nil
		}
		// The read holds no lock, so the entry may have moved and its file been reused.  The error
		// counts only if the location is unchanged.
		if _, now := l.find(index); now == p {
			return err
		}
	}
}

// find returns an entry if it is in memory, and its location if it is in the journal.
func (l *Log) find(index uint64) (*raft.Log, location) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if index < l.first || index >= l.next() {
		return nil, location{}
	}
	p := l.locations[index-l.first]
	if fromEnd := l.next() - index; fromEnd <= uint64(len(l.recent)) {
		return l.recent[uint64(len(l.recent))-fromEnd], p
	}
	return nil, p
}

// Close closes the journal and the log store.  It first empties a journal that has few entries.
func (l *Log) Close() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.moving.Wait()
	var err error
	if isWritable := l.guard != nil; isWritable && l.entryBytes() <= l.limits.closeBytes {
		if err = l.empty(); err == nil {
			err = l.shrink()
		}
	}
	l.freeing.Lock()
	defer l.freeing.Unlock()
	return errors.Join(cmp.Or(err, l.failed), l.CloseFiles(), l.store.Close())
}

// entryBytes returns the size of the journal's entries.
func (l *Log) entryBytes() (bytes int64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, p := range l.locations {
		bytes += int64(p.size)
	}
	return bytes
}

// shrink removes the files that an empty journal does not need.
func (l *Log) shrink() error {
	if len(l.files) == minFiles {
		return nil
	}
	l.freeing.Lock()
	defer l.freeing.Unlock()
	last, err := l.store.LastIndex()
	if err != nil {
		return err
	}
	if err := l.files[0].saveHeader(func(h *header) { h.count, h.finished, h.last = minFiles, true, last }); err != nil {
		return err
	}
	for _, f := range l.files[minFiles:] {
		err = errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files = l.files[:minFiles]
	return err
}

// CloseFiles closes the journal without moving its entries.  The log store stays open.
func (l *Log) CloseFiles() (err error) {
	for _, f := range l.files {
		err = errors.Join(err, f.Close())
	}
	return err
}
