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

	// Bound means that this node has let raft's messages of that cluster in or, as coordinator, has
	// all promises.  There is no way back.  A bound member has the configuration in its log before
	// raft hears anything, so that it needs no other node for that.
	Bound bool `json:"bound,omitempty"`
	// Abandoned means that the coordinator is gone, and that this node lets no message of raft in.
	// The way back is open only if the cluster lives for certain.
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
