package cluster

import (
	"errors"
	"fmt"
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

	mu     sync.Mutex // guards what follows
	newest snapshotEnd
	at     time.Time // when the newest was begun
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
	s := &snapshotStore{FileSnapshotStore: files, path: d.file(snapshotDir), done: opts.Observer.Snapshot}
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

// Close makes the snapshot durable.
func (s *snapshotSink) Close() error {
	err := s.close()
	s.finish(err)
	return err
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
