package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// roster remembers which process runs each of the other nodes.
type roster struct {
	mu    sync.Mutex // guards nodes
	nodes map[string]knownProcess
}

// knownProcess is a process that this node has met.
type knownProcess struct {
	process
	durable uint64 // index of a committed entry that the node has on disk for certain
}

// maxRoster bounds the roster: anybody who reaches the port can name nodes.
const maxRoster = 1 << 10

func (r *roster) get(id string) knownProcess {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nodes[id]
}

func (r *roster) put(m knownProcess) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nodes == nil || len(r.nodes) >= maxRoster {
		r.nodes = map[string]knownProcess{}
	}
	r.nodes[m.id] = m
}

// noteDurable records that a node has all committed entries up to index on disk.
func (r *roster) noteDurable(id string, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, ok := r.nodes[id]; ok && index > m.durable {
		m.durable = index
		r.nodes[id] = m
	}
}

// incarnationGuard ensures that only one process runs each node, even if its data directory was
// cloned.  It checks the processes that claim to run a node, and stops this one if another has taken
// its place.  DESIGN.md has the argument.
type incarnationGuard struct {
	self peer
	last uint64 // index of the last log entry when the node was opened
	opts *Options
	dir  *storage.Dir
	port *transport.Port
	view func() *fsm.View
	fail func(error) // stops the node

	roster      roster
	introducing atomic.Bool // set while introduce runs
}

// process describes this process to other nodes.
func (a *incarnationGuard) process() process {
	id := a.dir.Identity()
	return process{
		id: a.self.ID, address: a.self.Address, history: id.Incarnations, last: a.last,
		starting: a.introducing.Load() || id.Cluster == "",
	}
}

// recognize admits or rejects a process that claims to run a node.  It probes whether the node's
// previous process still runs, which takes an election timeout if nothing answers there.
func (a *incarnationGuard) recognize(p process) (transport.Status, string) {
	if p.id == a.self.ID {
		return a.evaluateSelf(p)
	}
	view, latest := a.view(), p.history.Latest()
	logged := view.Incarnation(p.id)
	before := a.roster.get(p.id)
	switch {
	case !p.history.Follows(logged):
		return transport.StatusDuplicate, "another process has run node " + p.id + " since"
	case latest == before.history.Latest():
		return transport.StatusOK, ""
	case before.id == "":
		node, _ := view.Node(p.id)
		before.process = process{id: p.id, address: node.RaftAddress, history: storage.History{logged}}
	}
	// The log may have settled already which of the two came first.
	old := before.history.Latest()
	settled := old == latest || p.history.Outdates(old) || !before.history.Follows(logged)
	if !settled && a.isRunning(before.process, latest) {
		return transport.StatusDuplicate, fmt.Sprintf("node %s runs at %s", p.id, before.address)
	}
	m := knownProcess{process: p}
	if p.history.Follows(old) {
		m.durable = before.durable
		if p.last < m.durable {
			return transport.StatusRolledBack, fmt.Sprintf("ends with entry %d, after node %s had acknowledged entry %d",
				p.last, p.id, m.durable)
		}
	}
	a.roster.put(m)
	a.port.Sever(p.id, func(h []uint64) bool { return storage.History(h).Latest() == latest })
	return transport.StatusOK, ""
}

// verify is recognize for the process that accepted a connection at address.
func (a *incarnationGuard) verify(address string, r *transport.Reply) (transport.Status, string) {
	return a.recognize(process{id: r.ID, address: address, history: r.History, last: r.Last})
}

// isRunning reports whether the node answers at p's address with any incarnation except the one in
// the argument but.
func (a *incarnationGuard) isRunning(p process, but uint64) bool {
	if p.address == "" || p.history.Latest() == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(a.port.Context(), a.opts.timing.election)
	defer cancel()
	conn, reply, _ := a.port.Connect(ctx, transport.KindProbe, p.address, p.id)
	if conn != nil {
		conn.Close()
	}
	return reply != nil && reply.ID == p.id && storage.History(reply.History).Latest() != but
}

// evaluateSelf admits or rejects a process that claims to run this very node, so that exactly one of the
// two stays.  A running process rejects one that is starting.  If both are starting, the older one
// rejects the other.  If both are running the log decides, since this one may have been partitioned
// while the others admitted its successor.
func (a *incarnationGuard) evaluateSelf(p process) (transport.Status, string) {
	own := a.process()
	theirs, ours := p.history.Latest(), own.history.Latest()
	if theirs == ours || !p.starting || (own.starting && theirs < ours) {
		return transport.StatusOK, ""
	}
	return transport.StatusDuplicate, fmt.Sprintf("node %s runs at %s", a.self.ID, own.address)
}

// introduce announces this process to the other members before raft sends or receives anything.  A
// member may reject it, and so may a process that already runs the node.  If nobody answers, as
// after a restart of the whole cluster, the node goes on.
func (a *incarnationGuard) introduce(ctx context.Context, peers *peerList, links *transport.Pool) error {
	if len(a.process().history) == 1 {
		return nil // this process created the directory, so no clone can exist yet
	}
	a.introducing.Store(true)
	defer a.introducing.Store(false)
	// A node may take one election timeout to answer, see recognize.
	asking, cancel := context.WithTimeout(ctx, 2*a.opts.timing.election)
	defer cancel()
	targets := append(peers.all(), a.self) // a clone may run at this node's address, or at its former one
	var mu sync.Mutex                      // guards silent
	silent := map[string]bool{}            // the other members that have not answered
	for _, s := range peers.configuration() {
		if id := string(s.ID); id == a.self.ID {
			targets = append(targets, peer{id, string(s.Address)})
		} else {
			silent[id] = true
		}
	}
	peers.visit(asking, targets, func(p peer) {
		l, err := links.Get(asking, p.Address, p.ID)
		if err != nil {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if silent[l.Peer.ID] {
			delete(silent, l.Peer.ID)
			if len(silent) == 0 {
				cancel() // all members have answered, though perhaps at new addresses
			}
		}
	})
	return context.Cause(ctx)
}

// refused handles another node's refusal of a connection.
func (a *incarnationGuard) refused(kind transport.ConnKind, r *transport.Reply, err error) {
	switch {
	case r.Status == transport.StatusDuplicate:
		a.fail(a.duplicate(r.Text))
	case r.Status == transport.StatusRolledBack:
		a.fail(storage.Damaged(a.dir.Path, r.Text))
	case r.Status == transport.StatusRemoved && kind == transport.KindRaft:
		a.fail(err)
	case errors.Is(err, ErrWrongCluster) && kind == transport.KindRaft:
		a.opts.Logger.Warn("cluster: another cluster at the address of a member", "err", err)
	}
}

func (a *incarnationGuard) duplicate(why string) error {
	return fmt.Errorf("%w: %s: empty %s and start again, to join as a new node", ErrDuplicate, why, a.dir.Path)
}

// observe enforces the incarnations that a log entry has recorded.  The log overrules the roster.
func (a *incarnationGuard) observe(changes []fsm.Change) {
	for _, c := range changes {
		switch c.Kind {
		case fsm.ChangeNodeStarted:
			a.overrule(c.Node.ID)
		case fsm.ChangeRestored:
			a.overrule(a.self.ID)
			for _, node := range a.view().Nodes() {
				a.overrule(node.ID)
			}
		}
	}
}

// overrule enforces the incarnation that the log has for a node: it closes the connections with any
// other process, or stops this one.
func (a *incarnationGuard) overrule(id string) {
	logged := a.view().Incarnation(id)
	if id != a.self.ID {
		a.port.Sever(id, func(h []uint64) bool { return storage.History(h).Follows(logged) })
	} else if !a.process().history.Follows(logged) {
		a.fail(a.duplicate("another process has run node " + id + " since"))
	}
}

// registry is the replicated state, as [Node] offers it.
type registry interface {
	View(ctx context.Context) (*fsm.View, error)
	Apply(ctx context.Context, c fsm.Command) (fsm.Result, error)
}

// logStart puts this process into the log as the one that runs the node, unless v shows that it is
// there already.  It reports whether the cluster knows the process now.
func (a *incarnationGuard) logStart(ctx context.Context, v *fsm.View, to registry) bool {
	l, id := a.process().history, a.self.ID
	if v.Incarnation(id) != l.Latest() {
		c := fsm.Command{Kind: fsm.KindStartNode, Node: fsm.Node{ID: id}, Incarnations: l, Actor: id}
		r, err := to.Apply(ctx, c)
		switch {
		case err != nil:
			return false
		case r.Code == fsm.NodeRemoved:
			a.fail(ErrRemoved)
			return false
		case r.Code != fsm.OK:
			a.fail(a.duplicate("another process has run node " + id + " since"))
			return false
		}
	}
	// The log has this incarnation now, so the directory can forget the earlier ones.
	err := a.dir.UpdateIf(func(id *storage.Identity) (bool, error) {
		changed := len(id.Incarnations) > 1
		id.Incarnations = l[len(l)-1:]
		return changed, nil
	})
	if err != nil {
		a.fail(err)
	}
	return err == nil
}
