// Package segments keeps the events of durable topics in files, one for each segment.
//
// The state machine determines their content ([fsm.State.Store]), so the files of all nodes have the
// same bytes.  The file of a segment is TOPIC/SEGMENT: the revision that made the topic and the
// number of the segment's first event, both with 16 hexadecimal digits.
//
// Writes are not synced, since raft's log still has the events.  Sync must run before the log is
// compacted.
//
// The state has a checksum of each segment, and each event has its own.  A [Repairer] verifies the
// segment checksums in the background, and uses the event checksums to assemble a segment from
// damaged copies.
package segments

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/atomicfile"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/chanlock"
)

// Files are the segments of a node.  Only the state machine's goroutine writes events and calls
// Compare.  All else is safe for concurrent use.
type Files struct {
	path     string
	Removed  chan struct{} // has a token when there is something to do for Delete
	Compared chan struct{} // has a token when Compare was called, or Check has found new damage
	Grown    chan struct{} // has a token after each growBytes that Write or Fill has written

	// StoredElsewhere reports whether a quorum, not counting this node, stores all events that Write
	// has got so far.  It must be set before Spare is called.
	StoredElsewhere func() bool

	written      atomic.Int64
	filled       atomic.Int64   // bytes that Fill has written
	diskFullMode atomic.Bool    // disk-full mode, see diskfull.go; changed with writing held
	postponed    chan struct{}  // has a token when there is something to do for Settle
	settling     chanlock.Mutex // held by Settle; lock after syncing and before writing

	syncing chanlock.Mutex // held while files are synced; lock before writing; guards cached
	cached  map[ID]int64   // segments that were synced, with Written at that time; see spareCache

	writing   chanlock.Mutex // held while files are changed; lock before mu; guards what follows
	open      map[ID]*os.File
	dirty     map[ID]struct{} // files and directories that were written since the last sync
	named     map[uint64]bool // topics whose directories this process has marked dirty at least once
	removed   []ID            // segments and topics that wait for Delete
	holds     int             // number of backups that pin removed files
	suspended bool            // Write only records gaps, see Suspend
	inherited map[ID]uint64   // sizes of the files that Open found, until a snapshot covers them

	// writing guards these, too.
	pending      []pendingWrite // the oldest first
	pendingBytes int
	lastPending  uint64 // number of the latest pending write

	saving chanlock.Mutex // held by Save; lock after writing and before mu; guards saved
	saved  string         // the current content of missingFile

	// mu guards what follows.  It is never held across I/O, since health checks and metrics take it.
	mu        sync.Mutex
	places    map[place]uint64
	landmarks map[ID][]landmark // indexed by byte offset / readBytes; zero where none is known
	missing   map[ID][]gap      // segments that may be wrong, with the parts that they are known to lack
	unsure    bool              // missingFile was damaged, so the next Compare lists every segment
}

// ID names a segment, or all of a topic if Segment is 0.
type ID struct {
	Topic   uint64 // [fsm.Topic].Created
	Segment uint64 // [fsm.Segment].First
}

const (
	maxOpen   = 256 // files that stay open for the next write
	growBytes = 2 << 20
)

// Open opens the segments in a directory, which it creates if necessary.
func Open(path string) (*Files, error) {
	f := &Files{
		path: path, Removed: make(chan struct{}, 1), Compared: make(chan struct{}, 1), Grown: make(chan struct{}, 1),
		postponed: make(chan struct{}, 1),
		open:      map[ID]*os.File{}, dirty: map[ID]struct{}{}, named: map[uint64]bool{}, cached: map[ID]int64{},
		places: map[place]uint64{}, landmarks: map[ID][]landmark{}, missing: map[ID][]gap{}, inherited: map[ID]uint64{},
	}
	if err := os.Mkdir(path, 0o700); err == nil {
		if err := atomicfile.SyncDir(filepath.Dir(path)); err != nil {
			return nil, fmt.Errorf("segments: %w", err)
		}
	} else if !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("segments: %w", err)
	}
	if err := checkVersion(path); err != nil {
		return nil, err
	}
	return f, errors.Join(f.load(), f.inherit())
}

// file returns the path of a segment or of the directory of a topic.
func (f *Files) file(id ID) string {
	switch {
	case id == ID{}:
		return f.path
	case id.Segment == 0:
		return filepath.Join(f.path, name(id.Topic))
	}
	return filepath.Join(f.path, name(id.Topic), name(id.Segment))
}

func name(n uint64) string { return fmt.Sprintf("%016x", n) }

// Write performs the state machine's writes.  It does not sync.
func (f *Files) Write(writes []fsm.Write) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	for i := range writes {
		w := &writes[i]
		id := ID{w.Topic, w.Segment}
		var err error
		switch {
		case w.Removed:
			err = f.remove(id)
		case f.suspended:
			f.miss(id, Span{w.Offset, w.Offset + uint64(len(w.Data))})
		case f.diskFullMode.Load():
			f.count(&f.written, len(w.Data))
			err = f.postpone(*w)
		default:
			f.count(&f.written, len(w.Data))
			err = f.write(id, w)
		}
		if err != nil {
			return fmt.Errorf("segments: %w", err)
		}
	}
	return nil
}

func (f *Files) write(id ID, w *fsm.Write) error {
	file := f.open[id]
	if file == nil {
		if err := withDescriptor(func() (err error) { file, err = f.create(id); return err }); err != nil {
			return err
		}
		if len(f.open) >= maxOpen {
			if err := f.closeAll(); err != nil {
				return errors.Join(err, file.Close())
			}
		}
		f.open[id] = file
	}
	f.dirty[id] = struct{}{}
	_, err := host.WriteAt(file, w.Data, int64(w.Offset))
	return err
}

// count adds bytes to a total, and triggers a check of the free space after each growBytes.
func (f *Files) count(total *atomic.Int64, bytes int) {
	n := int64(bytes)
	if now := total.Add(n); now/growBytes > (now-n)/growBytes {
		wakeUp(f.Grown)
	}
}

// Written returns how many bytes Write has written or postponed.
func (f *Files) Written() int64 { return f.written.Load() }

// create opens a segment for writing, and makes it if there is none.
func (f *Files) create(id ID) (*os.File, error) {
	path, topic := f.file(id), ID{Topic: id.Topic}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	isNew := errors.Is(err, fs.ErrNotExist)
	if isNew || !f.named[id.Topic] { // a process that was killed may have left names that are not on disk
		f.dirty[ID{}], f.dirty[topic], f.named[id.Topic] = struct{}{}, struct{}{}, true
	}
	if !isNew {
		return file, err
	}
	if err := os.MkdirAll(f.file(topic), 0o700); err != nil {
		return nil, err
	}
	return os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
}

// remove schedules a segment or a topic for Delete, since deleting files may be slow.
func (f *Files) remove(id ID) error {
	belongs := func(o ID) bool { return o == id || (o.Topic == id.Topic && id.Segment == 0) }
	f.forgetPending(belongs)
	for o, file := range f.open {
		if belongs(o) {
			delete(f.open, o)
			if err := file.Close(); err != nil {
				return err
			}
		}
	}
	f.mu.Lock()
	for o := range f.missing {
		if belongs(o) {
			delete(f.missing, o)
		}
	}
	f.mu.Unlock()
	if id.Segment == 0 {
		delete(f.named, id.Topic)
	}
	f.removed = append(f.removed, id)
	wakeUp(f.Removed)
	return nil
}

func wakeUp(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Delete deletes what the state machine has removed, once no backup needs it any more.
func (f *Files) Delete() error {
	f.writing.Lock()
	if f.holds > 0 {
		f.writing.Unlock()
		return nil
	}
	removed := f.removed
	f.removed = nil
	f.writing.Unlock()
	var errs []error
	for _, id := range removed {
		errs = append(errs, os.RemoveAll(f.file(id)))
	}
	return errors.Join(errs...)
}

// Close closes the files that Write has open.
func (f *Files) Close() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	return f.closeAll()
}

func (f *Files) closeAll() error {
	var errs []error
	for _, file := range f.open {
		errs = append(errs, file.Close())
	}
	clear(f.open)
	return errors.Join(errs...)
}

// maxSyncs is how many files are synced at once.  The file system writes its journal for all of
// them together.
const maxSyncs = 16

// Sync returns when everything that was written before the call is on disk, or is listed there as
// missing.
func (f *Files) Sync() error {
	// A concurrent Sync may have taken dirty files and not synced them yet, so wait for it.
	f.syncing.Lock()
	defer f.syncing.Unlock()
	if err := f.Settle(); err != nil {
		return err
	}
	if err := f.Save(); err != nil {
		return err
	}
	f.writing.Lock()
	dirty := f.dirty
	f.dirty = map[ID]struct{}{}
	f.writing.Unlock()

	var syncs sync.WaitGroup
	room, errs := make(chan struct{}, maxSyncs), make(chan error, 1)
	for id := range dirty {
		room <- struct{}{}
		syncs.Go(func() {
			if err := withDescriptor(func() error { return f.sync(id) }); err != nil {
				select {
				case errs <- fmt.Errorf("segments: %w", err):
				default: // keep only the first error
				}
			}
			<-room
		})
	}
	syncs.Wait()
	f.spareCache(dirty)
	select {
	case err := <-errs:
		return err
	default:
		return nil
	}
}

// cachedBytes is how many bytes of the latest events stay in the page cache at least, for readers
// that are a little behind.
const cachedBytes = 32 << 20

// spareCache notes segments that were synced just now, and takes older ones out of the page cache.
// Otherwise a stream of events would fill all memory of the machine.  This way new events reuse the
// memory of old ones, which on a virtual machine is much cheaper than touching fresh memory.
func (f *Files) spareCache(synced map[ID]struct{}) {
	now := f.Written()
	for id := range synced {
		if id.Segment != 0 {
			f.cached[id] = now
		}
	}
	for id, then := range f.cached {
		if now-then >= cachedBytes {
			uncache(f.file(id))
			delete(f.cached, id)
		}
	}
}

// sync syncs a segment or a directory, unless it was removed.
func (f *Files) sync(id ID) (err error) {
	var file *os.File
	if id.Segment == 0 {
		err = atomicfile.SyncDir(f.file(id))
	} else {
		file, err = os.OpenFile(f.file(id), os.O_WRONLY, 0) // Windows syncs only writable files
		if err == nil {
			err = errors.Join(host.Sync(file), file.Close())
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Suspend is for the time in which a snapshot from the leader is on disk but not yet in the state
// machine.  Entries that are applied meanwhile would not be replayed after a crash, and nobody
// could tell whether their events are on disk.  So Write only records them as missing, until
// Compare or Resume.
func (f *Files) Suspend() {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.suspended = true
}

// Resume undoes Suspend when the snapshot was not installed after all.
func (f *Files) Resume() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.suspended = false
	wakeUp(f.Compared)
	return f.Save()
}
