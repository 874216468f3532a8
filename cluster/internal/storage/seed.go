package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/atomicfile"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// unreachable is a placeholder for the address that raft requires.  The new node writes its real
// address into the configuration when it starts.
const unreachable = "127.0.0.1:1"

// Seed writes the data of the first node of a new cluster, with the state v and the events that
// loadEvents writes.  The identity comes last: a crash leaves a snapshot without an identity, on
// which no node starts.
func (d *Dir) Seed(v *fsm.View, kind Kind, loadEvents func() error) (Identity, error) {
	for _, name := range []string{IdentityFile, LogFile, SnapshotDir, TopicsDir} {
		if _, err := os.Lstat(d.File(name)); !errors.Is(err, fs.ErrNotExist) {
			return Identity{}, fmt.Errorf("%w: there is %s", ErrNotEmpty, d.File(name))
		}
	}
	id := newIdentity()
	id.Cluster, id.Restored = NewClusterID(), true
	id.setKind(kind)
	err := d.seedSnapshot(id, v.ForNewCluster(id.Cluster, time.Now().UnixNano()))
	if err == nil {
		err = loadEvents()
	}
	if err != nil {
		return Identity{}, errors.Join(fmt.Errorf("cluster: restore: %w", err), os.RemoveAll(d.File(TopicsDir)), os.RemoveAll(d.File(SnapshotDir)))
	}
	return id, d.Update(func(i *Identity) error { *i = id; return nil })
}

// IsUnusedSeed reports whether [Dir.Seed] has written the data, and no node has held an election with
// it since.
func (d *Disk) IsUnusedSeed() bool {
	term, _ := d.Log.GetUint64([]byte("CurrentTerm")) // a seed lacks the key, and raft reports other errors
	return d.Dir.Identity().Restored && term == 0
}

// seedSnapshot writes the state as a snapshot of raft's, with the node as the only voter.
func (d *Dir) seedSnapshot(id Identity, v *fsm.View) error {
	files, err := raft.NewFileSnapshotStoreWithLogger(d.Path, snapshotsKept, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	address, transport := raft.NewInmemTransport(unreachable)
	only := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id.ID), Address: address}}}
	sink, err := beginSnapshot(files, d.File(SnapshotDir), raft.SnapshotMeta{
		Version: 1, Index: max(v.Index(), 1), Term: 1, Configuration: only, ConfigurationIndex: 1,
	}, transport)
	if err != nil {
		return err
	}
	if _, err := WriteState(sink, v, max(v.Index(), 1)); err != nil {
		return errors.Join(fmt.Errorf("cluster: write snapshot: %w", err), sink.Cancel())
	}
	return sink.Close()
}

// Replace moves the node's data to the directory old, and the data of next into its place.  The
// identity changes last, atomically.  Until then its log is missing, so no node starts on it.
func (d *Dir) Replace(next *Dir, old string) error {
	if err := os.Mkdir(old, 0o700); err != nil {
		return err
	}
	if err := os.Link(d.File(IdentityFile), filepath.Join(old, IdentityFile)); err != nil {
		return err
	}
	for _, file := range append(d.logFiles(), d.File(SnapshotDir)) {
		if err := os.Rename(file, filepath.Join(old, filepath.Base(file))); err != nil {
			return err
		}
	}
	if err := errors.Join(atomicfile.SyncDir(old), os.Rename(next.File(SnapshotDir), d.File(SnapshotDir)), atomicfile.SyncDir(d.Path)); err != nil {
		return err
	}
	if err := os.Rename(next.File(IdentityFile), d.File(IdentityFile)); err != nil {
		return err
	}
	return errors.Join(atomicfile.SyncDir(d.Path), os.RemoveAll(next.Path))
}
