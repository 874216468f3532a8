package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/durable"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
)

// Recover makes the directory of a stopped node that of the only member of a new cluster, which has
// the state of [ReadStopped], and the events of its topics.  It is for a cluster that has lost the
// majority of its nodes for good.  As after [Restore] no other node of the old cluster can join,
// should one come back after all.
//
// The directory keeps its kind of log store.  What was in it moves to a new one in it, old.  A crash in the midst leaves a directory
// that no node starts on; the data is in old then.
func Recover(dir string) (id Identity, old string, err error) {
	d := &directory{path: dir}
	if err := d.acquireExisting(); err != nil {
		return id, "", err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	s, err := d.readWithEvents()
	if err != nil {
		return id, "", err
	}
	if s.Cluster == "" || !d.id.LogCreated {
		return id, "", fmt.Errorf("%w that has run in a cluster in %s", ErrNoNode, dir)
	}
	next := &directory{path: d.file("recovered.tmp")}
	if err := errors.Join(os.RemoveAll(next.path), os.Mkdir(next.path, 0o700)); err != nil {
		return id, "", fmt.Errorf("cluster: recover: %w", err)
	}
	if id, err = next.found(s.View, s.LogStore, func() error { return nil }); err != nil {
		return id, "", errors.Join(err, os.RemoveAll(next.path))
	}
	old = d.file("before-recovery-" + time.Now().UTC().Format("20060102T150405Z"))
	if err := d.replace(next, old); err != nil {
		return id, old, fmt.Errorf("cluster: recover: %w", err)
	}
	return id, old, nil
}

// readWithEvents is read, and has all events on disk that the log has.  They stay where they are:
// the old state, should it be used after all, writes over what comes after it.
func (d *directory) readWithEvents() (*Stopped, error) {
	if _, err := os.Lstat(d.file(identityFile)); err != nil {
		return d.read(nil)
	}
	events, err := segments.Open(d.file(topicsDir))
	if err != nil {
		return nil, err
	}
	s, err := d.read(events)
	return s, errors.Join(err, events.Sync(), events.Save(), events.Close())
}

// replace moves the data of a node to the directory old, and that of next in its place.  The
// identity changes last, in one step.  Before that it is an identity whose log is missing.
func (d *directory) replace(next *directory, old string) error {
	if err := os.Mkdir(old, 0o700); err != nil {
		return err
	}
	if err := os.Link(d.file(identityFile), filepath.Join(old, identityFile)); err != nil {
		return err
	}
	for _, file := range append(d.logFiles(), d.file(snapshotDir)) {
		if err := os.Rename(file, filepath.Join(old, filepath.Base(file))); err != nil {
			return err
		}
	}
	if err := errors.Join(durable.SyncDir(old), os.Rename(next.file(snapshotDir), d.file(snapshotDir)), durable.SyncDir(d.path)); err != nil {
		return err
	}
	if err := os.Rename(next.file(identityFile), d.file(identityFile)); err != nil {
		return err
	}
	return errors.Join(durable.SyncDir(d.path), os.RemoveAll(next.path))
}
