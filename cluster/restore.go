package cluster

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/snapfile"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// WriteState writes a state in the format of the snapshots that nodes keep.
func WriteState(w io.Writer, v *fsm.View) error {
	return snapshot{v, v.Index(), func(int64) {}}.write(w)
}

// ReadState reads what [WriteState] wrote.
func ReadState(r io.Reader) (*fsm.View, error) {
	m := newMachine(func(error) {}, func(*fsm.View) {})
	_, err := m.restore(r)
	return m.state.View(), err
}

// Identity says which node of which cluster a data directory belongs to.
type Identity struct{ Node, Cluster string }

// Restore makes dir the data directory of the only member of a new cluster, which begins with the
// state v.  The directory may exist, but not with the data of a node.
//
// The new cluster has an id of its own, so that no node of the old one can ever take part in it.
// See [fsm.View.ForNewCluster] for what else differs from v.  The events of its topics come from
// what [Held.WriteEvents] has written.  If v has none ([fsm.View.WithoutEvents]), events may be
// nil.
func Restore(dir string, v *fsm.View, events io.Reader) (Identity, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Identity{}, fmt.Errorf("cluster: make data directory: %w", err)
	}
	d := &directory{path: dir}
	if err := d.acquire(); err != nil {
		return Identity{}, err
	}
	id, err := d.found(v, LogStoreBoltDB, func() error { return d.loadEvents(events, v) })
	return id, errors.Join(err, d.close())
}

func (d *directory) loadEvents(r io.Reader, v *fsm.View) error {
	files, err := segments.Open(d.file(topicsDir))
	if err != nil {
		return err
	}
	return errors.Join(files.Load(r, v), files.Close())
}

// ErrNotEmpty refuses to restore into a directory that has the data of a node.
var ErrNotEmpty = errors.New("cluster: the directory has the data of a node")

// unreachable is the address of the new node until it is started, and writes its own one into the
// configuration.  Raft wants one.
const unreachable = "127.0.0.1:1"

// found writes the data of the first node of a new cluster, with the events that loadEvents writes.
// The snapshot comes first and the identity last: no node starts on a snapshot without an identity,
// which is what a crash leaves.
func (d *directory) found(v *fsm.View, store LogStore, loadEvents func() error) (Identity, error) {
	for _, name := range []string{identityFile, logFile, snapshotDir, topicsDir} {
		if _, err := os.Lstat(d.file(name)); !errors.Is(err, fs.ErrNotExist) {
			return Identity{}, fmt.Errorf("%w: there is %s", ErrNotEmpty, d.file(name))
		}
	}
	id := newIdentity()
	id.Cluster, id.Restored = newClusterID(), true
	id.setLogStore(store)
	err := d.foundSnapshot(id, v.ForNewCluster(id.Cluster, time.Now().UnixNano()))
	if err == nil {
		err = loadEvents()
	}
	if err != nil {
		return Identity{}, errors.Join(fmt.Errorf("cluster: restore: %w", err), os.RemoveAll(d.file(topicsDir)), os.RemoveAll(d.file(snapshotDir)))
	}
	return Identity{id.ID, id.Cluster}, d.update(func(i *identity) error { *i = id; return nil })
}

// foundSnapshot writes the state as a snapshot of raft's, with the node as the only voter.
func (d *directory) foundSnapshot(id identity, v *fsm.View) error {
	files, err := raft.NewFileSnapshotStoreWithLogger(d.path, snapshotsKept, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	address, transport := raft.NewInmemTransport(unreachable)
	only := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id.ID), Address: address}}}
	sink, err := snapfile.Begin(files, d.file(snapshotDir), raft.SnapshotMeta{
		Version: 1, Index: max(v.Index(), 1), Term: 1, Configuration: only, ConfigurationIndex: 1,
	}, transport)
	if err != nil {
		return err
	}
	return (snapshot{v, max(v.Index(), 1), func(int64) {}}).Persist(sink)
}
