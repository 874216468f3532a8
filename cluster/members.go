package cluster

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Member is a node in raft's configuration.
type Member struct {
	fsm.Node
	Voter  bool
	Leader bool
}

// members knows the nodes in raft's configuration and where to reach them.
//
// The configuration has an address for each node, but a node may have been started again at another
// one.  It then tells all others where it is, and members uses that address until the leader has
// written it into the configuration.
type members struct {
	port  *transport.Port
	links *transport.Pool

	running chan struct{} // closed when raft is set: raft dials before [raft.NewRaft] has returned
	raft    *raft.Raft

	mu   sync.Mutex // guards told
	told map[string]toldAddress
}

// toldAddress is an address that a node has announced (told), with the address that raft's
// configuration had at that time (configured).  A later change of the configuration overrides it.
type toldAddress struct{ told, configured string }

func newMembers(port *transport.Port, l *transport.Pool) *members {
	return &members{port: port, links: l, running: make(chan struct{}), told: map[string]toldAddress{}}
}

// run sets m.raft, and wakes the goroutines that wait for it.
func (m *members) run(r *raft.Raft) {
	m.raft = r
	close(m.running)
}

// awaitRaft returns true when raft runs, and false if ctx ends before.  Other nodes can connect
// earlier, while this one introduces itself.
func (m *members) awaitRaft(ctx context.Context) bool {
	select {
	case <-m.running:
		return true
	case <-ctx.Done():
		return false
	}
}

// runs reports whether raft is set.
func (m *members) runs() bool {
	select {
	case <-m.running:
		return true
	default:
		return false
	}
}

// commit returns raft's commit index, and then its term, read in that order.
func (m *members) commit() (index, term uint64) {
	if !m.runs() {
		return 0, 0
	}
	return m.raft.CommitIndex(), m.raft.CurrentTerm()
}

// leadsVoters reports whether this node leads, and cannot commit anything without another voter.
func (m *members) leadsVoters() bool {
	if !m.runs() || m.raft.State() != raft.Leader {
		return false
	}
	voters := 0
	for _, s := range m.servers() {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	return voters > 1
}

// servers returns raft's configuration as this node knows it.
func (m *members) servers() []raft.Server {
	return m.raft.GetConfiguration().Configuration().Servers
}

func (m *members) server(id string) (raft.Server, bool) {
	for _, s := range m.servers() {
		if string(s.ID) == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// maybePromoted reports whether a candidate may have become a voter in an entry that this node does
// not have yet.  Its log is longer then, and this node has no leader to send that entry.  This node
// may have missed the candidate's addition too.  The comment of package raftext argues the safety.
func (m *members) maybePromoted(candidate raft.ServerID, lastIndex, lastTerm uint64) bool {
	if !m.runs() {
		return false // raft is about to run, and the candidate asks again
	}
	s, known := m.server(string(candidate))
	isVoter := known && s.Suffrage == raft.Voter
	_, leader := m.raft.LeaderWithID()
	// A removed leader may have a longer log too, but that ends in an older term.
	isAhead := lastIndex > m.raft.LastIndex() && lastTerm >= m.lastTerm()
	return !isVoter && leader == "" && isAhead
}

// lastTerm returns the term of this node's last entry, which raft exposes only in its statistics.
func (m *members) lastTerm() uint64 {
	stats := m.raft.Stats()
	inLog, _ := strconv.ParseUint(stats["last_log_term"], 10, 64)
	inSnapshot, _ := strconv.ParseUint(stats["last_snapshot_term"], 10, 64)
	return max(inLog, inSnapshot)
}

// addressOf returns a node's address in the configuration, or "".  It waits until raft runs.
func (m *members) addressOf(id raft.ServerID) string {
	<-m.running
	s, _ := m.server(string(id))
	return string(s.Address)
}

// currentAddress returns where to dial a node: the address that it announced, else the one in the
// configuration, else the argument known.
func (m *members) currentAddress(id raft.ServerID, known raft.ServerAddress) raft.ServerAddress {
	configured := cmp.Or(raft.ServerAddress(m.addressOf(id)), known)
	m.mu.Lock()
	defer m.mu.Unlock()
	if a, ok := m.told[string(id)]; ok && a.configured == string(configured) {
		return raft.ServerAddress(a.told)
	}
	return configured
}

// locate returns a member with its current address.  The configured one stays wrong for good after
// two members have swapped theirs.
func (m *members) locate(s raft.Server) peer {
	return peer{string(s.ID), string(m.currentAddress(s.ID, s.Address))}
}

// learn records the address that a member has announced.
func (m *members) learn(p peer) {
	s, ok := m.server(p.ID)
	if _, err := transport.CheckAddress(p.Address); !ok || err != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if p.Address == string(s.Address) {
		delete(m.told, p.ID)
	} else {
		m.told[p.ID] = toldAddress{p.Address, string(s.Address)}
	}
}

// link returns the connection for requests to a node.
func (m *members) link(ctx context.Context, p peer) (*transport.Link, error) {
	return m.links.Get(ctx, m.whereIs(p), p.ID)
}

// line connects to a node for one request at a time, until ctx ends.
func (m *members) line(ctx context.Context, p peer) (*transport.Line, error) {
	return m.links.Line(ctx, m.whereIs(p), p.ID)
}

// dial opens a TCP connection to a node's port, without a handshake.
func (m *members) dial(ctx context.Context, p peer) (net.Conn, error) {
	return m.port.DialTCP(ctx, m.whereIs(p))
}

func (m *members) whereIs(p peer) string {
	return string(m.currentAddress(raft.ServerID(p.ID), raft.ServerAddress(p.Address)))
}

// call sends a request to a node at its current address, and returns the answer.  It gives up early
// when giveUp is closed.
func (m *members) call(ctx context.Context, p peer, kind transport.RequestKind, body []byte,
	giveUp <-chan struct{}) ([]byte, error) {
	return m.links.Call(ctx, m.whereIs(p), p.ID, kind, body, giveUp)
}

// status asks a node for its status, at exactly that address (see [members.locate]).  If to has no id,
// any node at the address may answer.
func (m *members) status(ctx context.Context, to peer) (status, error) {
	var st status
	body, err := m.links.Call(ctx, to.Address, to.ID, requestStatus, nil, nil)
	if err == nil {
		err = st.parse(body)
	}
	return st, err
}

// statuses asks several nodes at once, and returns the answers that come before ctx ends.
func (m *members) statuses(ctx context.Context, peers []peer) []status {
	return gather(peers, func(to peer) (status, error) { return m.status(ctx, to) })
}
