package storage

import "slices"

// Promise binds a fresh node to one cluster that is about to be formed, or that the node joins.  It
// is on disk before any other node hears of it, since two clusters must never come out of one set
// of nodes.  DESIGN.md has the argument.
type Promise struct {
	Cluster string `json:"cluster"` // the id that the cluster will have
	// Coordinator is the id of the node that forms the cluster.  It is empty if this node joins an
	// existing one.
	Coordinator string `json:"coordinator"`
	Members     []Peer `json:"members,omitempty"`

	// Bound means that this node has accepted raft messages of that cluster or, as coordinator, has
	// collected all promises.  It is irreversible.  A bound member writes the configuration to its
	// log before raft receives anything, so it depends on no other node for it.
	Bound bool `json:"bound,omitempty"`
	// Abandoned means that the coordinator is gone, and that this node accepts no raft messages.  It
	// is undone only if the cluster is known to exist.
	Abandoned bool `json:"abandoned,omitempty"`
}

// NewClusterID returns a random cluster id.
func NewClusterID() string { return "c-" + randomHex(8) }

// Quorum returns the size of a majority of the members.
func (p *Promise) Quorum() int { return len(p.Members)/2 + 1 }

// Member returns the member with an id.
func (p *Promise) Member(id string) (Peer, bool) {
	i := slices.IndexFunc(p.Members, func(m Peer) bool { return m.ID == id })
	if i < 0 {
		return Peer{}, false
	}
	return p.Members[i], true
}

// Peer is a member of a [Promise], by id and advertised address.
type Peer struct {
	ID      string `json:"id"`
	Address string `json:"address"`
}
