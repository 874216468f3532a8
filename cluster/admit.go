package cluster

import (
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/fsm"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
)

// admission is this node's side of the handshake between nodes: it says who this node is, and
// decides which other nodes are let in.
type admission struct {
	self    peer
	dir     *storage.Dir
	stream  *stream
	view    func() *fsm.View
	members *members
	arbiter *arbiter
	former  *former
}

// preamble returns what this node says of itself when it dials.
func (a *admission) preamble(kind connKind) preamble {
	id := a.dir.Identity()
	self := a.arbiter.process()
	p := preamble{
		kind: kind, group: registryGroup, cluster: id.Cluster, id: self.id, address: self.address,
		lineage: self.lineage, last: self.last, begins: self.begins,
	}
	if p.cluster == "" && id.Promise != nil && id.Promise.Bound {
		p.cluster = id.Promise.Cluster
	}
	return p
}

// admit judges the preamble of another node.
func (a *admission) admit(p *preamble) handshakeReply {
	id := a.dir.Identity()
	reply := handshakeReply{cluster: id.Cluster, id: a.self.ID, lineage: id.Incarnations, last: a.arbiter.last}
	other, known := a.view().Node(p.id)
	switch {
	case p.group != registryGroup || p.kind < kindRaft || p.kind > kindProbe:
		reply.status, reply.text = statusRefused, fmt.Sprintf("no group %q, or kind %d", p.group, p.kind)
	case p.target != "" && p.target != a.self.ID:
		reply.status, reply.text = statusRefused, "not node "+p.target
	case p.cluster != "" && id.Cluster != "" && p.cluster != id.Cluster:
		reply.status, reply.text = statusWrongCluster, fmt.Sprintf("cluster %s, not %s", id.Cluster, p.cluster)
	case known && other.Removed:
		reply.status, reply.text = statusRemoved, "node "+p.id+" was removed"
	case p.kind != kindProbe:
		reply.status, reply.text = a.arbiter.recognize(p.process())
	}
	switch {
	case reply.status != statusOK:
	case p.kind == kindRaft && !a.members.awaitRaft(a.stream.ctx):
		reply.status, reply.text = statusRefused, ErrStopped.Error()
	case p.kind == kindRaft:
		if err := a.former.bind(p.cluster); err != nil {
			reply.status, reply.text = statusRefused, err.Error()
		}
	case p.cluster == "" && id.Cluster == "":
		a.former.see(peer{p.id, p.address})
	}
	return reply
}
