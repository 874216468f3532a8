package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// A nonvoter is promoted when it was seen promoteAfter times in a row within promoteWithin
// entries of the leader's commit index.
const (
	promoteWithin = 100
	promoteAfter  = 2
)

// maintain reconciles the membership and the log format periodically, until the term ends.
func (t *term) maintain() {
	ready := map[string]int{} // consecutive checks at which each nonvoter was caught up
	voters := newDeadVoters(t.opts.ReplaceDead)
	for deadline.WaitTick(t.ctx, t.opts.timing.election/2) {
		for _, s := range t.members.servers() {
			err := t.reconcile(s, ready)
			if err != nil && !errors.Is(err, errMembersChanging) && t.ctx.Err() == nil {
				t.opts.Logger.Warn("cluster: change of members", "member", s.ID, "err", err)
			}
		}
		if err := t.finishRemovals(); err != nil && t.ctx.Err() == nil {
			t.opts.Logger.Warn("cluster: finish the removal of a node", "err", err)
		}
		if err := t.replaceDead(voters); err != nil && t.ctx.Err() == nil {
			t.opts.Logger.Warn("cluster: a dead node stays for now", "err", err)
		}
		t.raiseFormat(false)
	}
}

// reconcile makes the next change that one member needs.  It removes the member from the
// configuration if it has a tombstone, updates its address, or promotes it to a voter.
//
// Stored data: early releases wrote the tombstone first, and may have stopped before the removal.
func (t *term) reconcile(s raft.Server, ready map[string]int) error {
	id := string(s.ID)
	if v, ok := t.view().Node(id); ok && v.Removed {
		if id == t.id {
			return nil // this node stops by itself
		}
		return t.changeMember(s, func() raft.IndexFuture { return t.raft.RemoveServer(s.ID, 0, enqueueTimeout) })
	}
	// A configuration cannot have an address twice.  So members that have swapped addresses keep
	// their old ones in it, and are dialed at their announced addresses.
	address := t.members.currentAddress(s.ID, s.Address)
	isConfigured := slices.ContainsFunc(t.members.servers(), func(m raft.Server) bool { return m.Address == address })
	if address != s.Address && !isConfigured {
		return t.move(s, address)
	}
	if s.Suffrage == raft.Voter || id == t.id {
		return nil
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.timing.election)
	defer cancel()
	st, err := t.members.status(ctx, t.members.locate(s))
	// A node that has applied nothing may still wait for a snapshot, however short the log is.
	isLagging := err != nil || st.applied == 0 || st.applied+promoteWithin < t.raft.CommitIndex()
	if isLagging || t.wantsEvents(ctx, s) {
		ready[id] = 0
		return nil
	}
	ready[id]++
	if ready[id] < promoteAfter {
		return nil
	}
	t.opts.Logger.Info("cluster: node has caught up; promoting it to voter", "member", id)
	return t.promote(s)
}

// promote makes a nonvoter a voter.
//
// Raft (v1.7.3: appendConfigurationEntry) replicates the entry before it counts the node as a voter,
// and drops an acknowledgement that arrives in between.  If the quorum needs that node, the entry is
// committed only with the next one.  So a no-op follows it.
func (t *term) promote(s raft.Server) error {
	return t.changeMember(s, func() raft.IndexFuture {
		promotion := t.raft.AddVoter(s.ID, s.Address, 0, enqueueTimeout)
		for t.leads() {
			if _, err := t.apply(t.ctx, fsm.Command{Kind: fsm.KindNoop}); !errors.Is(err, errNotRun) {
				break // any other error ends the term, and the promotion with it
			}
		}
		return promotion
	})
}

// wantsEvents reports whether a node still has to fetch events of topics.  It is not promoted
// before that: an acknowledged event must be on the disks of a quorum, and its log entry may be
// compacted.
func (t *term) wantsEvents(ctx context.Context, s raft.Server) bool {
	body, err := t.members.call(ctx, peer{string(s.ID), string(s.Address)}, requestWanted, nil, nil)
	wanted, malformed := parseUint(body)
	return err != nil || malformed != nil || wanted > 0
}

// move writes a member's new address into the configuration, after the member answered there.
func (t *term) move(s raft.Server, to raft.ServerAddress) error {
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.timing.election)
	defer cancel()
	if string(s.ID) != t.id {
		if _, err := t.members.status(ctx, peer{string(s.ID), string(to)}); err != nil {
			return err
		}
	}
	t.opts.Logger.Info("cluster: member has a new address", "member", s.ID, "from", s.Address, "to", to)
	return t.readdress(s, to)
}

// readdress changes a member's address in the configuration.
func (t *term) readdress(s raft.Server, to raft.ServerAddress) error {
	return t.changeMember(s, func() raft.IndexFuture {
		if s.Suffrage == raft.Voter {
			return t.raft.AddVoter(s.ID, to, 0, enqueueTimeout)
		}
		return t.raft.AddNonvoter(s.ID, to, 0, enqueueTimeout)
	})
}

// add writes a new node into the configuration as a nonvoter, unless it has been removed meanwhile.
func (t *term) add(p peer) error {
	return t.exclusively(func() error {
		if err := t.checkNotRemoved(p.ID); err != nil {
			return err
		}
		t.opts.Logger.Info("cluster: node joins", "member", p.ID, "address", p.Address)
		return t.change(func() raft.IndexFuture {
			return t.raft.AddNonvoter(raft.ServerID(p.ID), raft.ServerAddress(p.Address), 0, enqueueTimeout)
		})
	})
}

// checkNotRemoved refuses a node that has a tombstone.
func (t *term) checkNotRemoved(id string) error {
	if v, ok := t.view().Node(id); ok && v.Removed {
		return fmt.Errorf("%w: %s", ErrRemoved, id)
	}
	return nil
}

// remove takes a node out of the cluster permanently.
//
// The node leaves the configuration first, and gets its tombstone in the state after that.  A
// tombstone stops the node and makes the others refuse it, so it must not be written while a quorum
// may need the node's vote.  If the second step is interrupted, finishRemovals does it.
func (t *term) remove(ctx context.Context, id string) error {
	checked := t.members.servers() // the checks below hold only for this configuration
	s, ok := t.members.server(id)
	if !ok {
		switch v, known := t.view().Node(id); {
		case !known:
			return fmt.Errorf("%w: %s", ErrUnknownNode, id)
		case v.Removed:
			return nil // already removed
		}
		return t.writeTombstone(ctx, id)
	}
	if s.Suffrage == raft.Voter {
		if err := t.checkQuorumWithout(ctx, id); err != nil {
			return err
		}
		if err := t.checkEventsStayWithout(ctx, s); err != nil {
			return err
		}
	}
	if id == t.id {
		if err := t.transfer(ctx, ""); err != nil {
			return err
		}
		return errNotRun // the caller retries at the next leader
	}
	return t.exclusively(func() error {
		if !slices.Equal(checked, t.members.servers()) {
			return errMembersChanging
		}
		if err := t.change(func() raft.IndexFuture { return t.raft.RemoveServer(s.ID, 0, enqueueTimeout) }); err != nil {
			return err
		}
		return t.writeTombstone(ctx, id)
	})
}

// writeTombstone makes all nodes refuse an id.  The node learns of it when it next asks one of them
// for anything, which it does as soon as it misses its leader (see [announcer.stayKnown]).
func (t *term) writeTombstone(ctx context.Context, id string) error {
	_, err := t.apply(ctx, fsm.Command{Kind: fsm.KindRemoveNode, Node: fsm.Node{ID: id}})
	return err
}

// finishRemovals writes the tombstones of nodes that have run as members and are no longer in the
// configuration.
func (t *term) finishRemovals() error {
	// Read the state before the configuration.  A joining node enters the configuration first, so in
	// the other order it could look removed and get a tombstone.
	v := t.view()
	for _, n := range v.Nodes() {
		if _, member := t.members.server(n.ID); !member && v.Incarnation(n.ID) != 0 {
			if err := t.writeTombstone(t.ctx, n.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkQuorumWithout returns an error unless a quorum of the voters without that node can write.  An
// empty id leaves no voter out.
func (t *term) checkQuorumWithout(ctx context.Context, id string) error {
	others := t.otherVoters(id)
	voters, writers := len(others), 0
	if id != t.id { // this node stays, and need not be asked
		voters++
		if t.logStall() == nil {
			writers++
		}
	}
	if voters == 0 {
		return fmt.Errorf("cluster: node %s is the last voter", id)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var missing atomic.Int64 // answers that a quorum still needs
	missing.Store(int64(voters/2 + 1 - writers))
	writers += len(gather(others, func(p peer) (candidate, error) {
		// A stalled node refuses this request.  One that is too far away to be a successor still counts.
		c, err := t.askProgress(ctx, p, t.opts.timing.election)
		if err == nil && missing.Add(-1) == 0 {
			cancel() // a frozen voter must not delay the caller
		}
		return c, err
	}))
	if writers > voters/2 {
		return nil
	}
	count := fmt.Sprintf("only %d of %d voters are reachable and can write", writers, voters)
	if id == "" {
		return fmt.Errorf("cluster: %s: no quorum", count)
	}
	return fmt.Errorf("cluster: without node %s %s: no quorum", id, count)
}

// join adds a node as a nonvoter.  If the node is a member already, join gives it its new address.
func (t *term) join(ctx context.Context, p peer) error {
	if err := t.checkNotRemoved(p.ID); err != nil {
		return err
	}
	if _, err := transport.CheckAddress(p.Address); err != nil || p.ID == "" {
		return fmt.Errorf("cluster: join of node %q: %w", p.ID, err)
	}
	// No lock is held while other nodes are asked.  If two nodes join with one address at the same
	// time, raft refuses the second: a configuration has each address once.
	for _, s := range t.members.servers() {
		switch {
		case string(s.ID) == p.ID && string(s.Address) == p.Address:
			return nil
		case string(s.ID) == p.ID:
			return t.readdress(s, raft.ServerAddress(p.Address))
		case t.lastAddress(s) == p.Address:
			if err := t.replace(ctx, s, p); err != nil {
				return err
			}
		}
	}
	if err := t.checkFormat(ctx, p); err != nil {
		return err
	}
	// The joining node may reuse the name of a node whose removal was interrupted.  Only a tombstone
	// frees that name.
	if err := t.finishRemovals(); err != nil {
		return err
	}
	return t.add(p)
}

// lastAddress returns where a member has last run.  The configuration may be out of date, and a leader
// that has restarted has forgotten the announcements, but each node also writes its address to the log.
func (t *term) lastAddress(s raft.Server) string {
	announced := t.members.currentAddress(s.ID, s.Address)
	if announced != s.Address {
		return string(announced)
	}
	published, _ := t.view().Node(string(s.ID))
	return cmp.Or(published.RaftAddress, string(s.Address))
}

// replace removes the member old, whose address the joining node p has now.  It does so only if p
// itself answers at that address, and old at no other.
func (t *term) replace(ctx context.Context, old raft.Server, p peer) error {
	ask, cancel := context.WithTimeout(ctx, t.opts.timing.election)
	defer cancel()
	st, err := t.members.status(ask, peer{"", p.Address})
	switch {
	case err != nil:
		return fmt.Errorf("%w: %s has the address of %s, and does not answer there: %w",
			errNotRun, p.ID, old.ID, err)
	case st.ID != p.ID:
		return fmt.Errorf("cluster: node %s has the address %s of node %s, which is alive",
			p.ID, p.Address, old.ID)
	}
	elsewhere := t.members.locate(old)
	if elsewhere.Address != p.Address {
		if _, err := t.members.status(ask, elsewhere); err == nil {
			return nil // old has moved, and is about to write its new address to the log
		}
	}
	return t.remove(ctx, string(old.ID))
}
