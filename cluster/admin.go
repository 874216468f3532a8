package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Members returns the nodes of the cluster.  Errors are those of [Node.View].
func (n *Node) Members(ctx context.Context) ([]Member, error) {
	v, err := n.View(ctx)
	if err != nil {
		return nil, err
	}
	leader := n.watch.current()
	var members []Member
	for _, s := range n.members.servers() {
		m := Member{Voter: s.Suffrage == raft.Voter, Leader: string(s.ID) == leader.ID}
		m.Node, _ = v.Node(string(s.ID)) // empty if the node has just joined
		m.ID, m.RaftAddress = string(s.ID), string(s.Address)
		members = append(members, m)
	}
	return members, nil
}

// LeaderAddress returns the address at which clients reach the leader.  It returns "" if
// this node leads, or knows no leader.
func (n *Node) LeaderAddress() string {
	if n.IsLeader() {
		return ""
	}
	leader, _ := n.LocalView().Node(n.watch.current().ID)
	return leader.PyroAddress
}

// Health runs a health check on all members.  It needs no quorum, and reports what this node alone
// sees.  A node that is in no cluster yet reports on itself.
func (n *Node) Health(ctx context.Context) []Health {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	v, leader := n.LocalView(), n.watch.current()
	var all []Health
	for _, s := range n.members.servers() {
		h := Health{Voter: s.Suffrage == raft.Voter, Leader: string(s.ID) == leader.ID}
		h.Node, _ = v.Node(string(s.ID))
		h.ID, h.RaftAddress = string(s.ID), string(s.Address)
		all = append(all, h)
	}
	if !slices.ContainsFunc(all, func(h Health) bool { return h.ID == n.self.ID }) {
		h := Health{}
		h.ID, h.RaftAddress, h.PyroAddress = n.self.ID, n.self.Address, n.opts.PyroAddress
		h.HTTPAddress, h.Version = n.opts.HTTPAddress, n.opts.Version
		all = append(all, h)
	}
	var looks sync.WaitGroup
	for i := range all {
		looks.Go(func() { n.health.check(ctx, &all[i]) })
	}
	looks.Wait()
	return all
}

// RemoveMember removes a node from the cluster permanently.  The node stops with [ErrRemoved], and
// its id is refused from then on.
//
// RemoveMember refuses to remove the last voter, or a node without which no quorum can write.
// Other errors are [ErrUnknownNode] and those of [Node.Apply].
func (n *Node) RemoveMember(ctx context.Context, id string) error {
	remove := func(ctx context.Context, t *term) error { return t.remove(ctx, id) }
	_, wasMember := n.members.server(id)
	err := n.forward.request(ctx, requestRemove, transport.AppendString(nil, id), remove)
	if wasMember && errors.Is(err, ErrUnknownNode) {
		// The node had not entered the state yet, and its removal was interrupted before the tombstone.
		_, err = n.Apply(ctx, fsm.Command{Kind: fsm.KindRemoveNode, Node: fsm.Node{ID: id}})
	}
	return err
}

// TransferLeadership hands leadership to the node with that id, or to the most up-to-date voter if
// id is empty.  It returns when this node knows the new leader, and does nothing if that node leads
// already.
//
// A node that does not answer, or lacks much of the log, is refused at once.  Writes wait for as long
// as the next leader takes to be elected, and for one election timeout at most if that node stops
// answering during the transfer.  The error is [ErrUnknownNode], one of [Node.Apply], or says why the
// node does not lead.
func (n *Node) TransferLeadership(ctx context.Context, id string) error {
	ctx, cancel := n.forward.bounded(ctx)
	defer cancel()
	// A lagging node may still name a former leader, and would then mistake the current leader for
	// the result of the transfer.  A linearizable read brings this node up to date first.
	if _, err := n.View(ctx); err != nil {
		return err
	}
	leader := func() string {
		if n.IsLeader() {
			return n.self.ID // the watch may lag behind IsLeader
		}
		return n.watch.current().ID
	}
	before := leader()
	handedOver := func() bool {
		now := leader()
		before = cmp.Or(before, now)
		return now != "" && (now == id || (id == "" && now != before))
	}
	err := n.forward.retry(ctx, func(ctx context.Context) error {
		// A leader change fails all requests in flight, including this transfer.  Retrying it then
		// would ask the new leader to step down too.
		if handedOver() {
			return nil
		}
		transfer := func(ctx context.Context, t *term) ([]byte, error) { return nil, t.transfer(ctx, id) }
		_, err := n.forward.onLeader(ctx, requestTransfer, transport.AppendString(nil, id), transfer)
		return err
	})
	if err != nil {
		return err
	}
	for {
		changed := n.watch.changes.Channel()
		if handedOver() {
			return nil
		}
		if !sleepJittered(ctx, 100*time.Millisecond, changed) {
			return gaveUp(ctx, false, nil)
		}
	}
}

// Send has another node handle a message ([Options].Message) and returns its answer.  Messages of one
// sender may be handled at the same time.  They go over a connection of their own, so that they do
// not delay the cluster's own traffic.
//
// The error is [ErrUnknownNode], or wraps [ErrUnknownOutcome] if the message may have been handled.
// Any other error means that it was not handled, or comes from the handler.
func (n *Node) Send(ctx context.Context, node string, body []byte) ([]byte, error) {
	return n.messenger.send(ctx, node, body)
}
