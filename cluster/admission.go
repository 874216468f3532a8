package cluster

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// admission is this node's side of the handshake: it identifies this node, and decides which others
// to admit.
type admission struct {
	self         peer
	dir          *storage.Dir
	port         *transport.Port
	view         func() *fsm.View
	members      *members
	guard        *incarnationGuard
	bootstrapper *bootstrapper
	peers        *peerList
}

// hello returns the handshake message with which this node identifies itself when it dials.
func (a *admission) hello(kind transport.ConnKind) transport.Hello {
	id := a.dir.Identity()
	self := a.guard.process()
	p := transport.Hello{
		Kind: kind, Group: transport.RegistryGroup, Cluster: id.Cluster, ID: self.id, Address: self.address,
		History: self.history, Last: self.last, Starting: self.starting,
	}
	if p.Cluster == "" && id.Promise != nil && id.Promise.Bound {
		p.Cluster = id.Promise.Cluster
	}
	return p
}

// admit decides whether to accept the connection of another node, and returns the reply.
func (a *admission) admit(p *transport.Hello) transport.Reply {
	id := a.dir.Identity()
	reply := transport.Reply{Cluster: id.Cluster, ID: a.self.ID, History: id.Incarnations, Last: a.guard.last}
	other, known := a.view().Node(p.ID)
	switch {
	case p.Group != transport.RegistryGroup || p.Kind < transport.KindRaft || p.Kind > transport.KindProbe:
		reply.Status, reply.Text = transport.StatusRefused, fmt.Sprintf("no group %q, or kind %d", p.Group, p.Kind)
	case p.Target != "" && p.Target != a.self.ID:
		reply.Status, reply.Text = transport.StatusRefused, "not node "+p.Target
	case p.Cluster != "" && id.Cluster != "" && p.Cluster != id.Cluster:
		reply.Status, reply.Text = transport.StatusWrongCluster, fmt.Sprintf("cluster %s, not %s", id.Cluster, p.Cluster)
	case known && other.Removed:
		reply.Status, reply.Text = transport.StatusRemoved, "node "+p.ID+" was removed"
	case p.Kind != transport.KindProbe:
		reply.Status, reply.Text = a.guard.recognize(processOf(p))
	}
	switch {
	case reply.Status != transport.StatusOK:
	case p.Kind == transport.KindRaft && !a.members.awaitRaft(a.port.Context()):
		reply.Status, reply.Text = transport.StatusRefused, ErrStopped.Error()
	case p.Kind == transport.KindRaft:
		if err := a.bootstrapper.bind(p.Cluster); err != nil {
			reply.Status, reply.Text = transport.StatusRefused, err.Error()
		}
	case p.Cluster == "" && id.Cluster == "":
		a.peers.see(peer{p.ID, p.Address})
	}
	return reply
}

// isMember reports whether the sender of a hello is in raft's configuration, at the address that it
// advertises.  Address hints are used only for such nodes, since a hint would hide a mistake in a new
// address.
func (a *admission) isMember(p *transport.Hello) bool {
	return slices.ContainsFunc(a.peers.configuration(), func(s raft.Server) bool {
		return string(s.ID) == p.ID && string(s.Address) == p.Address
	})
}
