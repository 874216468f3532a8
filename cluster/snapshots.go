package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/durable"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftlog"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/snapfile"
)

// snapshotStore is raft's file store with two things that it lacks.  The file store writes to a
// temporary directory, syncs its files, renames it, and compares a checksum before it hands a
// snapshot out.
//
// It does not sync the directory of a snapshot itself, without which the files' names may be lost.
// And it does not say that a snapshot is damaged: it falls back to an older one in silence.  Its
// checksum is that of the state, without the members of the cluster.
type snapshotStore struct {
	*raft.FileSnapshotStore
	path string
	logs raft.LogStore // set before raft runs
	// events are on disk before a snapshot takes the place of their log entries.  If that fails,
	// fail stops the node: the pages that could not be written may be gone.  Both are set before
	// raft runs.
	events *segments.Files
	fail   func(error)
	done   func(took time.Duration, bytes int64, err error) // may be nil

	configuration raft.Configuration // that of the newest snapshot when the store was opened

	// closing has a token while a snapshot becomes the newest one.  Raft closes its own snapshots
	// and those of the leader in two goroutines, and takes the one that it records last for the
	// newest.  So an own snapshot keeps the token until raft has recorded it.
	closing chan struct{}

	mu       sync.Mutex // guards what follows
	newest   snapshotEnd
	at       time.Time // when the newest was begun
	received string    // id of a snapshot of the leader that is on disk and that raft has yet to open
}

// snapshotEnd is the last entry that a snapshot has.  It is zero if there is no snapshot.
type snapshotEnd struct{ index, term uint64 }

const snapshotsKept = 2

// openSnapshots opens the snapshots of a data directory.  It returns [ErrDamaged] if the newest one
// is not sound.
func openSnapshots(d *directory, opts *Options) (*snapshotStore, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(d.path, snapshotsKept,
		raftlog.New(opts.Logger, opts.stopping))
	if err != nil {
		return nil, fmt.Errorf("cluster: open snapshots: %w", err)
	}
	s := &snapshotStore{
		FileSnapshotStore: files, path: d.file(snapshotDir), done: opts.Observer.Snapshot,
		closing: make(chan struct{}, 1),
	}
	newest, unfinished, err := checkSnapshots(s.path)
	if err != nil {
		return nil, err
	}
	for _, path := range unfinished {
		if err := os.RemoveAll(path); err != nil {
			return nil, fmt.Errorf("cluster: remove unfinished snapshot: %w", err)
		}
	}
	if newest.Index > 0 {
		// A process that was killed may have given it its name, and not have synced that.
		if err := durable.SyncDir(s.path); err != nil {
			return nil, fmt.Errorf("cluster: open snapshots: %w", err)
		}
		s.newest, s.at = snapshotEnd{newest.Index, newest.Term}, snapfile.Time(newest.ID)
		s.configuration = newest.Configuration
	}
	return s, nil
}

// end returns the end of the newest snapshot.
func (s *snapshotStore) end() snapshotEnd {
	end, _ := s.latest()
	return end
}

// latest returns the end of the newest snapshot and when it was begun.
func (s *snapshotStore) latest() (snapshotEnd, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest, s.at
}

// covers reports whether this node has all entries of a snapshot that ends with end, in its own
// snapshot or in its log.  That includes every entry that it has applied.
func (s *snapshotStore) covers(end snapshotEnd) bool {
	// The log comes first: an entry leaves it only after a snapshot has it.
	var last raft.Log
	return s.logs.GetLog(end.index, &last) == nil && last.Term == end.term || end.index <= s.end().index
}

// Open implements raft.SnapshotStore.  It stops the node if it cannot open a snapshot that the
// leader has just sent: that has replaced the log, and raft would go on with the old state.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	received := id == s.received
	if received {
		s.received = ""
	}
	s.mu.Unlock()
	meta, r, err := s.FileSnapshotStore.Open(id)
	if err != nil && received {
		s.fail(fmt.Errorf("cluster: open the leader's snapshot %s: %w", id, err))
	}
	return meta, r, err
}

// Create implements raft.SnapshotStore.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64,
	c raft.Configuration, configIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	start := time.Now()
	sink, err := snapfile.Begin(s.FileSnapshotStore, s.path, raft.SnapshotMeta{
		Version: version, Index: index, Term: term, Configuration: c, ConfigurationIndex: configIndex,
	}, t)
	if err != nil {
		if s.done != nil {
			s.done(time.Since(start), 0, err)
		}
		return nil, err
	}
	return &snapshotSink{SnapshotSink: sink, store: s, end: snapshotEnd{index, term}, start: start}, nil
}

type snapshotSink struct {
	raft.SnapshotSink
	store *snapshotStore
	end   snapshotEnd
	start time.Time
	bytes int64
	own   bool // set by this node's state machine
	ended bool // set by finish, which raft causes twice
	holds bool // this sink has the token of store.closing
}

// Write implements io.Writer.
func (s *snapshotSink) Write(b []byte) (int, error) {
	n, err := s.SnapshotSink.Write(b)
	s.bytes += int64(n)
	return n, err
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	s.finish(errCancelled)
	return s.SnapshotSink.Cancel()
}

// errCancelled tells the observer that a snapshot was given up.
var errCancelled = errors.New("cluster: snapshot given up")

// errSuperseded keeps raft from recording an own snapshot that is older than the newest one.
var errSuperseded = errors.New("cluster: snapshot dropped, since the leader has sent a newer one")

// Close makes the snapshot durable, unless there is a newer one by now.
func (s *snapshotSink) Close() error {
	if s.ended {
		return nil // raft closes an own snapshot again after Persist has succeeded
	}
	s.store.closing <- struct{}{}
	if s.holds = true; !s.own {
		defer s.release()
	}
	if s.end.index < s.store.end().index {
		s.ended = true // no failure for the observer
		return errors.Join(errSuperseded, s.SnapshotSink.Cancel())
	}
	err := s.close()
	s.finish(err)
	return err
}

// release lets the next snapshot be closed.
func (s *snapshotSink) release() {
	if s.holds {
		s.holds = false
		<-s.store.closing
	}
}

// finish tells the observer, once.
func (s *snapshotSink) finish(err error) {
	if !s.ended && s.store.done != nil {
		s.store.done(time.Since(s.start), s.bytes, err)
	}
	s.ended = true
}

// close makes the snapshot durable before raft deletes the log entries that it replaces.
//
// A snapshot that the leader sent may contradict the log, and raft keeps the log all the same.
// close deletes what the paper says (figure 13), as far as it may while raft runs.  If the log does
// not have the snapshot's last entry, nothing in it up to there is known to be right, and must not
// be sent to others if this node comes to lead.  What follows stays for the leader to overwrite
// (see namedTransport.fit).
func (s *snapshotSink) close() error {
	if err := s.closeAfterEvents(); err != nil {
		return err
	}
	s.store.mu.Lock()
	s.store.newest, s.store.at = s.end, snapfile.Time(s.ID())
	if !s.own {
		s.store.received = s.ID()
	}
	s.store.mu.Unlock()
	var last raft.Log
	err := s.store.logs.GetLog(s.end.index, &last)
	if err == nil && last.Term == s.end.term {
		return nil
	}
	if err != nil && err != raft.ErrLogNotFound {
		return err
	}
	return s.store.logs.DeleteRange(0, s.end.index)
}

func (s *snapshotSink) closeAfterEvents() error {
	events := s.store.events
	if !s.own {
		events.Suspend()
	}
	if err := events.Sync(); err != nil {
		s.store.fail(err)
		return errors.Join(err, s.SnapshotSink.Cancel())
	}
	err := s.SnapshotSink.Close()
	if err != nil && !s.own {
		if err := events.Resume(); err != nil {
			s.store.fail(err)
		}
	}
	return err
}

// checkSnapshots is [snapfile.Check] with this package's error.
func checkSnapshots(path string) (newest snapfile.Meta, unfinished []string, err error) {
	newest, unfinished, err = snapfile.Check(path)
	if d, ok := errors.AsType[*snapfile.Damage](err); ok {
		err = damaged(d.Path, d.What)
	}
	return newest, unfinished, err
}
