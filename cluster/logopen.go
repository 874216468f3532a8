package cluster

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

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/durable"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/journal"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/seal"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/boltcheck"
)

// openLogStore opens the log of a data directory after checking it for damage, and migrates it to
// the store that opts asks for.
func openLogStore(d *directory, opts *Options) (*logStore, error) {
	path := d.file(logFile)
	if d.identity().LogCreated {
		free, err := checkLogFile(path)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(boltcheck.Shrink(path, free), durable.SyncDir(d.path)); err != nil {
			opts.Logger.Warn("cluster: the log's file stays as large as it is", "path", path, "err", err)
		}
	} else if err := removeFiles(d.logFiles()...); err != nil {
		// A crash interrupted the creation of these files, and raft has not yet written to them.
		return nil, fmt.Errorf("cluster: make log: %w", err)
	}
	s := &logStore{path: path, kind: cmp.Or(opts.LogStore, d.identity().logStore()), written: opts.Observer.LogWritten}
	s.meter.Grown = make(chan struct{}, 1)
	if err := s.guard("open", func() error { return s.open(d, opts.Logger) }); err != nil {
		return nil, errors.Join(fmt.Errorf("cluster: open log: %w", err), s.Close())
	}
	s.bolt = opts.disk(s.bolt)
	return s, nil
}

// open opens raft-boltdb, and puts in front of it what the kind of store needs.
//
// Both kinds share raft.db, so a migration only adds or drains the write-ahead log.  Its commit
// point is the atomic update of node.json.  Before that the old kind is complete, and after it the
// new one.  Files of the other kind that a crash leaves behind hold no entry, and the next start
// removes them.
func (s *logStore) open(d *directory, logger *slog.Logger) error {
	// New commits a transaction.  That also syncs a commit which a killed process left in the page
	// cache, before this node can acknowledge its entries.
	bolt, err := raftboltdb.New(raftboltdb.Options{
		Path: s.path,
		BoltOptions: &bbolt.Options{
			Timeout:        time.Second, // for the file's own lock
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		},
		MsgpackUseNewTimeFormat: true,
	})
	if err != nil {
		return err
	}
	s.bolt = seal.Store{Backend: bolt, Check: fsm.CheckEntry}
	id := d.identity()
	var old LogStore // empty for a new log
	if id.LogCreated {
		old = id.logStore()
	}
	if old == LogStoreBoltDB {
		if err := checkLastIndex(d, s.bolt); err != nil {
			return err
		}
	}
	if old != s.kind {
		if err := s.migrate(d, old); err != nil {
			return err
		}
		if old != "" {
			logger.Info("cluster: log store changed", "from", old, "to", s.kind)
		}
	}
	if s.kind == LogStoreWAL {
		return s.openWAL(d)
	}
	return s.openBolt(d)
}

// migrate changes the directory from the kind old, which is empty for a new log, to s.kind.
func (s *logStore) migrate(d *directory, old LogStore) error {
	var err error
	if old == LogStoreWAL {
		err = journal.Drain(s.path, s.bolt)
	}
	if err == nil {
		err = s.createFiles(d)
	}
	if err == nil {
		err = d.update(func(id *identity) error {
			id.setLogStore(s.kind)
			id.LogCreated = true
			return nil
		})
	}
	if err != nil && old != "" {
		return fmt.Errorf("change the log store from %s to %s: %w", old, s.kind, err)
	}
	return err
}

// createFiles durably creates what s.kind needs beside raft.db.
func (s *logStore) createFiles(d *directory) error {
	if s.kind == LogStoreWAL {
		return errors.Join(journal.Create(s.path), durable.SyncDir(d.path))
	}
	// A release that knows no such file may have run since it was written.
	return errors.Join(removeFiles(d.file(lastIndexFile)), durable.SyncDir(d.path))
}

func (s *logStore) openWAL(d *directory) error {
	if err := removeFiles(d.file(lastIndexFile)); err != nil {
		return err
	}
	log, err := journal.Open(s.path, s.bolt, func(f func() error) error { return s.guard("write", f) })
	if err == nil {
		s.bolt = log
	}
	return err
}

func (s *logStore) openBolt(d *directory) error {
	if err := removeFiles(journal.Paths(s.path)...); err != nil {
		return err
	}
	log, err := newBoltLog(d.file(lastIndexFile), s.bolt)
	if err == nil {
		s.bolt = log
	}
	return err
}

// openLogToRead opens the log of a stopped node after checking it for damage.  It changes no file.
func openLogToRead(d *directory) (*logStore, error) {
	s := &logStore{path: d.file(logFile), kind: d.id.logStore()}
	if _, err := checkLogFile(s.path); err != nil {
		return nil, err
	}
	err := s.guard("open", func() error {
		bolt, err := raftboltdb.New(raftboltdb.Options{
			Path: s.path, BoltOptions: &bbolt.Options{Timeout: time.Second, ReadOnly: true},
		})
		if err != nil {
			return err
		}
		if s.bolt = (seal.Store{Backend: bolt, Check: fsm.CheckEntry}); s.kind == LogStoreBoltDB {
			return checkLastIndex(d, s.bolt)
		}
		log, err := journal.OpenToRead(s.path, s.bolt)
		if err == nil {
			s.bolt = log
		} else if !errors.Is(err, ErrNewerVersion) {
			return damaged(s.path, err.Error())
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
	switch free, err = boltcheck.Check(path, seal.Known); {
	case errors.Is(err, fs.ErrNotExist):
		return 0, damaged(path, "missing")
	case err != nil:
		return 0, damaged(path, err.Error())
	}
	return free, nil
}

// logFiles returns the paths of the log's files that exist, of either kind of store.
func (d *directory) logFiles() (paths []string) {
	for _, path := range []string{d.file(logFile), d.file(lastIndexFile)} {
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			paths = append(paths, path)
		}
	}
	return append(paths, journal.Paths(d.file(logFile))...)
}

// removeFiles removes those of the files that exist.
func removeFiles(paths ...string) error {
	for _, path := range paths {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
