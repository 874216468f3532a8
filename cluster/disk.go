package cluster

import (
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
)

// disk is what a node has on disk: its identity, raft's log and snapshots, and the events of
// topics.
type disk struct {
	dir       *directory
	store     *logStore
	snapshots *snapshotStore
	events    *segments.Files
	last      uint64 // index of the last log entry when the disk was opened
	logger    *slog.Logger
}

// openDisk opens a data directory after it has checked all that raft will rely on.  From then on
// the logger of opts names the node.
func openDisk(opts *Options) (_ *disk, err error) {
	d := &disk{logger: opts.Logger}
	defer func() {
		if err != nil {
			d.close()
		}
	}()
	if d.dir, err = openDirectory(opts.DataDir); err != nil {
		return nil, err
	}
	if d.events, err = segments.Open(d.dir.file(topicsDir)); err != nil {
		return nil, err
	}
	opts.Logger = opts.Logger.With("node", d.dir.identity().ID)
	d.logger = opts.Logger
	if d.store, err = openLogStore(d.dir, opts); err != nil {
		return nil, err
	}
	if d.snapshots, err = openSnapshots(d.dir, opts); err != nil {
		return nil, err
	}
	end := d.snapshots.end()
	if err := d.checkLog(end); err != nil {
		return nil, err
	}
	if err := d.store.migrateVote(); err != nil {
		return nil, fmt.Errorf("cluster: migrate the vote: %w", err)
	}
	if d.last, err = d.store.LastIndex(); err != nil {
		return nil, err
	}
	d.last = max(d.last, end.index)
	return d, nil
}

func (d *disk) checkLog(s snapshotEnd) error {
	repaired, err := d.store.repair(s)
	if err != nil {
		return err
	}
	if repaired {
		d.logger.Warn("cluster: log deleted, since it does not fit the snapshot; the leader sends it anew",
			"snapshot", s.index)
	}
	return d.store.verify(s.index)
}

// members returns the last configuration on disk.  Raft tells it only when it runs.
func (d *disk) members() []peer {
	c := d.store.configuration
	if len(c.Servers) == 0 {
		c = d.snapshots.configuration
	}
	var members []peer
	for _, s := range c.Servers {
		members = append(members, peer{string(s.ID), string(s.Address)})
	}
	return members
}

// isEmpty reports whether raft has never written anything here.
func (d *disk) isEmpty() (bool, error) {
	had, err := raft.HasExistingState(d.store, d.store, d.snapshots)
	return !had, err
}

func (d *disk) close() {
	if d.events != nil {
		if err := d.events.Close(); err != nil {
			d.logger.Warn("cluster: close files of events", "err", err)
		}
	}
	if d.store != nil {
		if err := d.store.Close(); err != nil {
			d.logger.Warn("cluster: close log", "err", err)
		}
	}
	if d.dir != nil {
		d.dir.close()
	}
}
