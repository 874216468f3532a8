package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/atomicfile"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
)

// Snapshots adds durability and damage checks to raft's file snapshot store.  The file store writes
// to a temporary directory, syncs its files, renames it, and verifies a checksum of the state when it
// opens a snapshot.
//
// But it does not sync the snapshot's own directory, without which the files' names may be lost.
// It silently falls back to an older snapshot if one is damaged.  And its checksum does not cover
// the configuration.
type Snapshots struct {
	*raft.FileSnapshotStore
	path string
	logs raft.LogStore
	// events are synced before a snapshot replaces their log entries.
	events *segments.Files
	// Fail stops the node after an error that raft would survive, such as a failed sync of events,
	// whose pages may be gone.  Set it before raft runs.
	Fail func(error)
	done func(took time.Duration, bytes int64, err error) // may be nil

	configuration raft.Configuration // the newest snapshot's configuration when the store was opened

	// closing is a lock, held while a snapshot becomes the newest one.  Raft closes its own snapshots
	// and those of the leader in two goroutines, and takes the one that it records last for the
	// newest.  So a local snapshot keeps the lock until raft has recorded it.
	closing chan struct{}

	mu       sync.Mutex // guards what follows
	newest   Position
	at       time.Time // when the newest was begun
	received string    // id of a snapshot of the leader that is on disk and that raft has yet to open
}

// Position is the index and term of a snapshot's last entry.  It is zero if there is no snapshot.
type Position struct{ Index, Term uint64 }

const snapshotsKept = 2

// openSnapshots opens the snapshots of a data directory.  It returns [ErrDamaged] if the newest one
// is not sound.
func openSnapshots(d *Dir, c Config) (*Snapshots, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(d.Path, snapshotsKept,
		c.RaftLogger(c.Logger))
	if err != nil {
		return nil, fmt.Errorf("cluster: open snapshots: %w", err)
	}
	s := &Snapshots{
		FileSnapshotStore: files, path: d.File(SnapshotDir), done: c.SnapshotWritten,
		closing: make(chan struct{}, 1),
	}
	newest, unfinished, err := CheckSnapshots(s.path)
	if err != nil {
		return nil, err
	}
	for _, path := range unfinished {
		if err := os.RemoveAll(path); err != nil {
			return nil, fmt.Errorf("cluster: remove unfinished snapshot: %w", err)
		}
	}
	if newest.Index > 0 {
		// A killed process may have renamed the snapshot without syncing the directory.
		if err := atomicfile.SyncDir(s.path); err != nil {
			return nil, fmt.Errorf("cluster: open snapshots: %w", err)
		}
		s.newest, s.at = Position{newest.Index, newest.Term}, snapshotTime(newest.ID)
		s.configuration = newest.Configuration
	}
	return s, nil
}

// End returns the end of the newest snapshot.
func (s *Snapshots) End() Position {
	end, _ := s.Latest()
	return end
}

// EndEntry is [Snapshots.End] as two numbers.
func (s *Snapshots) EndEntry() (index, term uint64) {
	end := s.End()
	return end.Index, end.Term
}

// Latest returns the end of the newest snapshot and when it was begun.
func (s *Snapshots) Latest() (Position, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest, s.at
}

// Covers reports whether this node has all entries up to the given one, in its own snapshot or in
// its log.  That includes every entry that it has applied.
func (s *Snapshots) Covers(index, term uint64) bool {
	// Check the log first.  An entry is compacted only after a snapshot has it, so in the other order
	// a concurrent snapshot could hide it from both checks.
	var last raft.Log
	isInLog := s.logs.GetLog(index, &last) == nil && last.Term == term
	return isInLog || index <= s.End().Index
}

// Open implements raft.SnapshotStore.  It stops the node if it cannot open a snapshot that the
// leader has just sent: that has replaced the log, and raft would go on with the old state.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	received := id == s.received
	if received {
		s.received = ""
	}
	s.mu.Unlock()
	meta, r, err := s.FileSnapshotStore.Open(id)
	if err != nil && received {
		s.Fail(fmt.Errorf("cluster: open the leader's snapshot %s: %w", id, err))
	}
	return meta, r, err
}

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64,
	c raft.Configuration, configIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	start := time.Now()
	sink, err := beginSnapshot(s.FileSnapshotStore, s.path, raft.SnapshotMeta{
		Version: version, Index: index, Term: term, Configuration: c, ConfigurationIndex: configIndex,
	}, t)
	if err != nil {
		if s.done != nil {
			s.done(time.Since(start), 0, err)
		}
		return nil, err
	}
	return &Sink{SnapshotSink: sink, store: s, end: Position{index, term}, start: start}, nil
}

// Sink writes one snapshot.
type Sink struct {
	raft.SnapshotSink
	store *Snapshots
	end   Position
	start time.Time
	bytes int64
	Own   bool // true for a local snapshot, false for one from the leader
	ended bool // set by finish; raft may end a sink twice
	holds bool // this sink has the token of store.closing
}

// Write implements io.Writer.
func (s *Sink) Write(b []byte) (int, error) {
	n, err := s.SnapshotSink.Write(b)
	s.bytes += int64(n)
	return n, err
}

// Cancel implements raft.SnapshotSink.
func (s *Sink) Cancel() error {
	s.finish(errCancelled)
	return s.SnapshotSink.Cancel()
}

// errCancelled tells the observer that a snapshot was given up.
var errCancelled = errors.New("cluster: snapshot given up")

// errSuperseded keeps raft from recording a local snapshot that is older than the newest one.
var errSuperseded = errors.New("cluster: snapshot dropped, since the leader has sent a newer one")

// Close makes the snapshot durable, unless there is a newer one by now.
func (s *Sink) Close() error {
	if s.ended {
		return nil // raft closes a local snapshot again after Persist has succeeded
	}
	s.store.closing <- struct{}{}
	s.holds = true
	if !s.Own {
		defer s.Release()
	}
	if s.end.Index < s.store.End().Index {
		s.ended = true // no failure for the observer
		return errors.Join(errSuperseded, s.SnapshotSink.Cancel())
	}
	err := s.close()
	s.finish(err)
	return err
}

// Release lets the next snapshot be closed.
func (s *Sink) Release() {
	if s.holds {
		s.holds = false
		<-s.store.closing
	}
}

// finish notifies the observer, once.
func (s *Sink) finish(err error) {
	if !s.ended && s.store.done != nil {
		s.store.done(time.Since(s.start), s.bytes, err)
	}
	s.ended = true
}

// close makes the snapshot durable before raft deletes the log entries that it replaces.
//
// A snapshot from the leader may contradict the log, and raft keeps the log all the same.  close
// deletes what the Raft paper says (figure 13), as far as it may while raft runs.  If the log lacks
// the snapshot's last entry, nothing in it up to there is known to be right, and must not be
// replicated should this node come to lead.  Later entries stay for the leader to overwrite (see
// fitAppend in package raftext).
func (s *Sink) close() error {
	if err := s.closeAfterEvents(); err != nil {
		return err
	}
	s.store.mu.Lock()
	s.store.newest, s.store.at = s.end, snapshotTime(s.ID())
	if !s.Own {
		s.store.received = s.ID()
	}
	s.store.mu.Unlock()
	var last raft.Log
	err := s.store.logs.GetLog(s.end.Index, &last)
	if err == nil && last.Term == s.end.Term {
		return nil
	}
	if err != nil && err != raft.ErrLogNotFound {
		return err
	}
	return s.store.logs.DeleteRange(0, s.end.Index)
}

func (s *Sink) closeAfterEvents() error {
	events := s.store.events
	if !s.Own {
		events.Suspend()
	}
	if err := events.Sync(); err != nil {
		s.store.Fail(err)
		return errors.Join(err, s.SnapshotSink.Cancel())
	}
	err := s.SnapshotSink.Close()
	if err != nil && !s.Own {
		if err := events.Resume(); err != nil {
			s.store.Fail(err)
		}
	}
	return err
}
