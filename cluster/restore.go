package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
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
// nil.  Replicated Python objects are suspended.
func Restore(dir string, v *fsm.View, events io.Reader) (Identity, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Identity{}, fmt.Errorf("cluster: make data directory: %w", err)
	}
	d := storage.DirAt(dir)
	if err := d.Lock(); err != nil {
		return Identity{}, err
	}
	id, err := d.Seed(withObjectsSuspended(v), storage.WAL, func() error { return loadEvents(d, events, v) })
	return Identity{id.ID, id.Cluster}, errors.Join(err, d.Close())
}

func loadEvents(d *storage.Dir, r io.Reader, v *fsm.View) error {
	files, err := segments.Open(d.File(storage.TopicsDir))
	if err != nil {
		return err
	}
	return errors.Join(files.Load(r, v), files.Close())
}

// firstStartTimeout is the time that the nodes of Join get for one handshake.  It is short because
// lost machines are silent, and must not hold up a recovery.
const firstStartTimeout = time.Second

// checkFirstStart fails if this node was restored or recovered, has never served, and finds another
// cluster at [Options].Join.  Clients that know both would take them for one.  Later starts do not
// check, since a node of the old cluster that comes back must not keep this one down.
func (n *Node) checkFirstStart(ctx context.Context) error {
	if !n.isJustRestored {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, firstStartTimeout)
	defer cancel()
	foreign := n.foreign(ctx)
	if len(foreign) == 0 {
		return nil
	}
	return fmt.Errorf("%w: this restored or recovered node would serve as a second cluster beside the node at %s.  "+
		"For a trial, give --trial and an empty --join=.  Otherwise stop that node, start this one, and then let that one join with an empty data directory.  "+
		"To keep that cluster instead, empty the data directory of this node",
		ErrWrongCluster, strings.Join(foreign, " and the node at "))
}

// ErrNotEmpty refuses to restore into a directory that has the data of a node.
var ErrNotEmpty = storage.ErrNotEmpty
