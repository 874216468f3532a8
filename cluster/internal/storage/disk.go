package storage

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
)

// Kind names a log store.
type Kind string

// The log stores.
const (
	BoltDB Kind = "boltdb" // see boltLog
	WAL    Kind = "wal"    // see package wal
)

// Config describes a node's disk.
type Config struct {
	Path string // the data directory
	Kind Kind   // empty keeps what the directory has, and is WAL for a new one
	// Logger gets the node's id as an attribute.  RaftLogger adapts it for raft's snapshot store.
	Logger     *slog.Logger
	RaftLogger func(*slog.Logger) hclog.Logger
	// LogWritten and SnapshotWritten observe writes, for metrics.  They may be nil.
	LogWritten      func(took time.Duration, entries, bytes int, err error)
	SnapshotWritten func(took time.Duration, bytes int64, err error)
	// Wrap, if not nil, injects faults between raft and the log store.
	Wrap func(Backend) Backend
}

// Disk is what a node has on disk: its identity, raft's log and snapshots, and the events of
// topics.
type Disk struct {
	Dir       *Dir
	Log       *Log
	Snapshots *Snapshots
	Events    *segments.Files
	Last      uint64 // index of the last log entry when the disk was opened
	logger    *slog.Logger
}

// Open locks and opens a data directory, after checking all that raft will rely on.
func Open(c Config) (_ *Disk, err error) {
	d := &Disk{logger: c.Logger}
	defer func() {
		if err != nil {
			d.Close()
		}
	}()
	if d.Dir, err = OpenDir(c.Path); err != nil {
		return nil, err
	}
	if d.Events, err = segments.Open(d.Dir.File(TopicsDir)); err != nil {
		return nil, err
	}
	c.Logger = c.Logger.With("node", d.Dir.Identity().ID)
	d.logger = c.Logger
	if d.Log, err = openLogStore(d.Dir, c); err != nil {
		return nil, err
	}
	if d.Snapshots, err = openSnapshots(d.Dir, c); err != nil {
		return nil, err
	}
	d.Snapshots.logs, d.Snapshots.events = d.Log, d.Events
	end := d.Snapshots.End()
	if err := d.checkLog(end); err != nil {
		return nil, err
	}
	if err := d.Log.migrateVote(); err != nil {
		return nil, fmt.Errorf("cluster: migrate the vote: %w", err)
	}
	if d.Last, err = d.Log.LastIndex(); err != nil {
		return nil, err
	}
	d.Last = max(d.Last, end.Index)
	return d, nil
}

func (d *Disk) checkLog(s Position) error {
	repaired, err := d.Log.Repair(s)
	if err != nil {
		return err
	}
	if repaired {
		d.logger.Warn("cluster: log deleted, since it does not fit the snapshot; the leader sends it anew",
			"snapshot", s.Index)
	}
	return d.Log.Verify(s.Index)
}

// Configuration returns the last configuration that was on disk at Open.  Raft exposes it only once
// it runs.
func (d *Disk) Configuration() raft.Configuration {
	if len(d.Log.Configuration.Servers) > 0 {
		return d.Log.Configuration
	}
	return d.Snapshots.configuration
}

// IsEmpty reports whether raft has never written anything here.
func (d *Disk) IsEmpty() (bool, error) {
	had, err := raft.HasExistingState(d.Log, d.Log, d.Snapshots)
	return !had, err
}

// Close closes all files and unlocks the directory.  It logs errors.
func (d *Disk) Close() {
	if d.Events != nil {
		if err := d.Events.Close(); err != nil {
			d.logger.Warn("cluster: close files of events", "err", err)
		}
	}
	if d.Log != nil {
		if err := d.Log.Close(); err != nil {
			d.logger.Warn("cluster: close log", "err", err)
		}
	}
	if d.Dir != nil {
		d.Dir.Close()
	}
}
