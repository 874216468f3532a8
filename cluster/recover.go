package cluster

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
)

// Recover turns the directory of a stopped node into that of the only member of a new cluster, with
// the state of [ReadStopped] and the events of its topics.  It is for a cluster that has
// permanently lost its quorum.  As after [Restore], no other node of the old cluster can join,
// should one come back after all, and replicated Python objects are suspended.
//
// The directory keeps its kind of log store.  Its previous content moves to the subdirectory old.
// A crash halfway leaves a directory that no node starts on, with the data in old.
func Recover(dir string) (id Identity, old string, err error) {
	d := storage.DirAt(dir)
	if err := d.LockExisting(); err != nil {
		return id, "", err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	s, err := readWithEvents(d)
	if err != nil {
		return id, "", err
	}
	if s.Cluster == "" || !d.Identity().LogCreated {
		return id, "", fmt.Errorf("%w that has run in a cluster in %s", ErrNoNode, dir)
	}
	next := storage.DirAt(d.File("recovered.tmp"))
	if err := errors.Join(os.RemoveAll(next.Path), os.Mkdir(next.Path, 0o700)); err != nil {
		return id, "", fmt.Errorf("cluster: recover: %w", err)
	}
	seeded, err := next.Seed(withObjectsSuspended(s.View), d.Identity().Kind(), func() error { return nil })
	if err != nil {
		return id, "", errors.Join(err, os.RemoveAll(next.Path))
	}
	id = Identity{seeded.ID, seeded.Cluster}
	old = d.File("before-recovery-" + time.Now().UTC().Format("20060102T150405Z"))
	if err := d.Replace(next, old); err != nil {
		return id, old, fmt.Errorf("cluster: recover: %w", err)
	}
	return id, old, nil
}

// readWithEvents is readDir that also writes the log's events to their files.  The files stay in
// place: if the old state is used again, it overwrites any later events.
func readWithEvents(d *storage.Dir) (*Stopped, error) {
	if _, err := os.Lstat(d.File(storage.IdentityFile)); err != nil {
		return readDir(d, nil)
	}
	events, err := segments.Open(d.File(storage.TopicsDir))
	if err != nil {
		return nil, err
	}
	s, err := readDir(d, events)
	return s, errors.Join(err, events.Sync(), events.Save(), events.Close())
}
