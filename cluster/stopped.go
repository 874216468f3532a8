package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Stopped is the content of a stopped node's data directory.
type Stopped struct {
	Dir string
	Identity
	LogStore LogStore  // the kind of store that the directory has
	Voters   []string  // ids of the voters in the node's last configuration
	Term     uint64    // term of the last entry
	Last     uint64    // index of the last entry, in the log or in the newest snapshot
	Written  time.Time // when a leader made the last entry; zero if only a snapshot has it
	Snapshot uint64    // index of the last entry in the newest snapshot, 0 if there is none
	// View is the state with all entries applied.  The last ones may not have been committed.
	View *fsm.View
	// Diverged says that the log contradicts the snapshot, or ends before it.  The next start
	// deletes the log, and the leader sends it anew.  View is that of the snapshot.
	Diverged bool
	// BadSegments are files of events that are missing or damaged.  The node gets them from the
	// others.
	BadSegments int
}

// Notes describes the problems that the node repairs by itself when it starts.
func (s *Stopped) Notes() (notes []string) {
	if s.Diverged {
		notes = append(notes, "the log does not fit the snapshot: the node deletes it when it starts, and gets it anew from the leader")
	}
	if s.BadSegments > 0 {
		notes = append(notes, fmt.Sprintf("%d files of events are missing or damaged: the node gets them from the others", s.BadSegments))
	}
	return notes
}

// ErrNoNode means that a directory has no data of a node.
var ErrNoNode = errors.New("cluster: there is no data of a node")

// ReadStopped reads all of a data directory, makes the checks that a start makes, and applies all
// entries to an empty state.  It changes nothing, and keeps the node from starting meanwhile.
//
// The error joins the errors of all parts of the directory: [ErrDamaged], mostly.  It is [ErrNoNode],
// [ErrNewerVersion], or [ErrInUse] if the node runs.
func ReadStopped(dir string) (_ *Stopped, err error) {
	d := storage.DirAt(dir)
	if err := d.LockExisting(); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	return readDir(d, nil)
}

// readDir reads the directory.  If events is not nil, it also writes the log's events there.
func readDir(d *storage.Dir, events *segments.Files) (*Stopped, error) {
	s := &Stopped{Dir: d.Path}
	identified := d.Load()
	if errors.Is(identified, ErrNewerVersion) {
		return nil, identified // this version cannot check the other files
	}
	if errors.Is(identified, fs.ErrNotExist) {
		identified = d.CheckFresh()
		if identified == nil {
			return nil, fmt.Errorf("%w in %s", ErrNoNode, d.Path)
		}
	}
	s.Identity = Identity{d.Identity().ID, d.Identity().Cluster}
	if identified == nil {
		s.LogStore = LogStore(d.Identity().Kind())
	}
	newest, _, snapshotErr := storage.CheckSnapshots(d.File(storage.SnapshotDir))
	s.Snapshot, s.Last, s.Term = newest.Index, newest.Index, newest.Term
	configuration := newest.Configuration
	m := newMachine(func(error) {}, func(*fsm.View) {})
	if snapshotErr == nil && newest.Index > 0 {
		snapshotErr = m.restoreFile(newest.File(d.File(storage.SnapshotDir)))
	}
	saved := m.state.View()
	if events != nil && snapshotErr == nil {
		snapshotErr = events.Compare(saved)
		m.storeEvents(events)
	}
	var logErr error
	if d.Identity().LogCreated || identified != nil {
		log, err := storage.OpenLogToRead(d)
		if err == nil {
			err = s.readLog(log, m, snapshotErr == nil)
			if len(log.Configuration.Servers) > 0 {
				configuration = log.Configuration
			}
			err = errors.Join(err, log.Close())
		}
		logErr = err
	}
	for _, server := range configuration.Servers {
		if server.Suffrage == raft.Voter {
			s.Voters = append(s.Voters, string(server.ID))
		}
	}
	s.View = m.state.View()
	var eventsErr error
	if events == nil {
		s.BadSegments, eventsErr = segments.Audit(d.File(storage.TopicsDir), saved, s.View)
	}
	return s, errors.Join(identified, snapshotErr, logErr, eventsErr)
}

// readLog checks the log, and applies its entries to m if apply is set.
func (s *Stopped) readLog(log *storage.Log, m *machine, apply bool) error {
	end := storage.Position{Index: s.Snapshot, Term: s.Term}
	// The file cannot be written, so a repair fails.  Only whether it is needed matters here.
	s.Diverged, _ = log.Repair(end)
	if s.Diverged {
		return log.VerifyValues()
	}
	if err := log.Verify(s.Snapshot); err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	for i := s.Snapshot + 1; i <= last; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil {
			return err
		}
		s.Last, s.Term, s.Written = i, l.Term, l.AppendedAt
		if !apply {
			continue
		}
		if a := m.Apply(&l).(applied); a.err != nil {
			return fmt.Errorf("cluster: apply entry %d: %w", i, a.err)
		}
	}
	return nil
}

// restoreFile restores the state from the file of a snapshot.
func (m *machine) restoreFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = m.restore(f)
	return err
}
