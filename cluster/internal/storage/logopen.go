package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/atomicfile"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/wal"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// openLogStore opens the log of a data directory after checking it for damage, and migrates it to
// the store that c asks for.
func openLogStore(d *Dir, c Config) (*Log, error) {
	path := d.File(LogFile)
	if d.Identity().LogCreated {
		free, err := checkLogFile(path)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(shrinkBolt(path, free), atomicfile.SyncDir(d.Path)); err != nil {
			c.Logger.Warn("cluster: the log's file stays as large as it is", "path", path, "err", err)
		}
	} else if err := removeFiles(d.logFiles()...); err != nil {
		// A crash interrupted the creation of these files, and raft has not yet written to them.
		return nil, fmt.Errorf("cluster: make log: %w", err)
	}
	s := &Log{Path: path, Kind: cmp.Or(c.Kind, d.Identity().Kind()), written: c.LogWritten}
	s.Meter.Grown = make(chan struct{}, 1)
	if err := s.guard("open", func() error { return s.open(d, c.Logger) }); err != nil {
		return nil, errors.Join(fmt.Errorf("cluster: open log: %w", err), s.Close())
	}
	if c.Wrap != nil {
		s.backend = c.Wrap(s.backend)
	}
	return s, nil
}

// open opens raft-boltdb, and wraps it in the journal or a boltLog, and that in a boundedLog.
//
// Both kinds share raft.db, so a migration only adds or drains the journal.  Its commit
// point is the atomic update of node.json.  Before that the old kind is complete, and after it the
// new one.  Files of the other kind that a crash leaves behind hold no entry, and the next start
// removes them.
func (s *Log) open(d *Dir, logger *slog.Logger) error {
	// New commits a transaction.  That also syncs a commit which a killed process left in the page
	// cache, before this node can acknowledge its entries.
	bolt, err := raftboltdb.New(raftboltdb.Options{
		Path: s.Path,
		BoltOptions: &bbolt.Options{
			Timeout:        time.Second, // how long to wait for bbolt's file lock
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		},
		MsgpackUseNewTimeFormat: true,
	})
	if err != nil {
		return err
	}
	s.backend = sealedStore{Backend: onHost(bolt, s.Path), Check: fsm.CheckEntry}
	id := d.Identity()
	var old Kind // empty for a new log
	if id.LogCreated {
		old = id.Kind()
	}
	if old == BoltDB {
		if err := checkLastIndex(d, s.backend); err != nil {
			return err
		}
	}
	if old != s.Kind {
		if err := s.migrate(d, old); err != nil {
			return err
		}
		if old != "" {
			logger.Info("cluster: log store changed", "from", old, "to", s.Kind)
		}
	}
	if s.Kind == WAL {
		journal, err := s.openJournal(d)
		if err != nil {
			return err
		}
		s.backend = journal
	} else {
		if err := removeFiles(wal.Paths(s.Path)...); err != nil {
			return err
		}
		s.backend = &boltLog{Backend: s.backend}
	}
	bounded, err := newBoundedLog(d.File(lastIndexFile), s.backend)
	if err == nil {
		s.backend = bounded
	}
	return err
}

// migrate changes the directory from the kind old, which is empty for a new log, to s.Kind.
func (s *Log) migrate(d *Dir, old Kind) error {
	var err error
	if old == WAL {
		err = s.drainJournal(d)
	}
	if err == nil {
		err = s.createFiles(d)
	}
	if err == nil {
		err = d.Update(func(id *Identity) error {
			id.setKind(s.Kind)
			id.LogCreated = true
			return nil
		})
	}
	if err != nil && old != "" {
		return fmt.Errorf("change the log store from %s to %s: %w", old, s.Kind, err)
	}
	return err
}

// createFiles durably creates the files that s.Kind needs beside raft.db.
func (s *Log) createFiles(d *Dir) error {
	if s.Kind == WAL {
		if err := wal.Create(s.Path); err != nil {
			return err
		}
	}
	return atomicfile.SyncDir(d.Path)
}

// openJournal opens the journal in front of s.backend.  If the log has lost its end, the files stay
// as they are.
func (s *Log) openJournal(d *Dir) (*wal.Log, error) {
	journal, err := wal.Open(s.Path, s.backend, func(f func() error) error { return s.guard("write", f) })
	if err != nil {
		return nil, err
	}
	if err := checkLastIndex(d, journal); err != nil {
		return nil, errors.Join(err, journal.CloseFiles())
	}
	return journal, nil
}

// drainJournal moves the journal's entries to s.backend.
func (s *Log) drainJournal(d *Dir) error {
	journal, err := s.openJournal(d)
	if err != nil {
		return err
	}
	return journal.Drain()
}

// OpenLogToRead opens the log of a stopped node after checking it for damage.  It changes no file.
func OpenLogToRead(d *Dir) (*Log, error) {
	s := &Log{Path: d.File(LogFile), Kind: d.id.Kind()}
	if _, err := checkLogFile(s.Path); err != nil {
		return nil, err
	}
	err := s.guard("open", func() error {
		bolt, err := raftboltdb.New(raftboltdb.Options{
			Path: s.Path, BoltOptions: &bbolt.Options{Timeout: time.Second, ReadOnly: true},
		})
		if err != nil {
			return err
		}
		s.backend = (sealedStore{Backend: bolt, Check: fsm.CheckEntry})
		if s.Kind == BoltDB {
			return checkLastIndex(d, s.backend)
		}
		log, err := wal.OpenToRead(s.Path, s.backend)
		if err == nil {
			s.backend = log
			return checkLastIndex(d, log)
		}
		if !errors.Is(err, versions.ErrNewer) {
			return readError(s.Path, err)
		}
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cluster: open log: %w", err), s.Close())
	}
	return s, nil
}

// checkLogFile returns how many bytes of raft.db are free, or [ErrDamaged] if it is missing or
// corrupt.
func checkLogFile(path string) (free int64, err error) {
	switch free, err = checkBolt(path, knownKey); {
	case errors.Is(err, fs.ErrNotExist):
		return 0, Damaged(path, "missing")
	case err != nil:
		return 0, readError(path, err)
	}
	return free, nil
}

// readError returns [ErrDamaged], unless a file exists and could not be opened: that says nothing about
// its content.
func readError(path string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok && e.Op == "open" && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cluster: read log: %w", err)
	}
	return Damaged(path, err.Error())
}

// logFiles returns the paths of the log's files that exist, of either kind of store.
func (d *Dir) logFiles() (paths []string) {
	for _, path := range []string{d.File(LogFile), d.File(lastIndexFile)} {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			paths = append(paths, path)
		}
	}
	return append(paths, wal.Paths(d.File(LogFile))...)
}

// removeFiles removes files, and ignores missing ones.
func removeFiles(paths ...string) error {
	for _, path := range paths {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
