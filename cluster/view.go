package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// A node offers five kinds of reads.  From the strongest to the weakest:
//
//	View        has every change acknowledged before the call, on any node
//	LeaseView   the same, as long as clocks run at about the same speed
//	ViewAt      has at least a certain revision: your own writes, or what you read elsewhere
//	RecentView  has every change acknowledged until a bounded time before the call
//	LocalView   has what this node has applied so far
//
// The reads that take a context fail with [ErrNoLeader] or [ErrStopped], with ctx's cause.  Without a
// deadline they wait 10 s.

// View implements nameserver.Store with a linearizable read (Raft thesis, section 6.4).  On any node
// the state has every change that was acknowledged before the call.  A read costs one round of
// messages, which all reads that wait at the time share.
func (n *Node) View(ctx context.Context) (*fsm.View, error) {
	return n.read(ctx, n.reads.catchUp)
}

// LeaseView is View without a round of messages while this node holds the leader lease: a quorum
// has agreed not to elect another leader yet.  On a follower the read costs one request to the
// leader.
//
// It is linearizable if the nodes' clocks run at the same speed, give or take a tenth.  That does
// not hold for a machine that is paused together with its clock, as some hypervisors do.
func (n *Node) LeaseView(ctx context.Context) (*fsm.View, error) {
	if t, err := n.leadership.term(); err == nil {
		if index, ok := t.readIndexer.leased(); ok && n.machine.index() >= index {
			return n.LocalView(), nil
		}
	}
	return n.read(ctx, n.reads.catchUpByLease)
}

// ViewAt returns a state with at least the given revision.  A client that passes the revision of
// its last write, or the highest that it has seen, reads its own writes and never goes back in
// time, whichever node it asks.  Mostly the read costs no message.
//
// If the cluster has no such revision yet, ViewAt returns the latest state.
func (n *Node) ViewAt(ctx context.Context, revision uint64) (*fsm.View, error) {
	if v := n.LocalView(); v.Revision() >= revision {
		return v, nil
	}
	return n.View(ctx) // a linearizable read has every revision that a client can have seen
}

// RecentView is a read with bounded staleness: the state has every change acknowledged until age
// before the call.  It asks the leader only if this node's last read index is older than that, so
// it keeps working for that long without a leader.
func (n *Node) RecentView(ctx context.Context, age time.Duration) (*fsm.View, error) {
	if n.reads.isWithin(age) {
		return n.LocalView(), nil
	}
	return n.View(ctx)
}

// Next returns the state of this node as soon as it has a later revision than the given one.  With
// [fsm.View.Since] a caller follows all changes.  The error is [ErrStopped], or ctx's cause.
func (n *Node) Next(ctx context.Context, revision uint64) (*fsm.View, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(n.ctx, func() { cancel(ErrStopped) })()
	return n.machine.next(ctx, revision)
}

// NextAbout is Next for a caller that cares only about some subjects, and is not woken by other
// writes.  It still returns a later revision that is there when it is called or when ctx ends, so the
// caller has to check what has changed.
func (n *Node) NextAbout(ctx context.Context, revision uint64, subjects ...fsm.Subject) (*fsm.View, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(n.ctx, func() { cancel(ErrStopped) })()
	return n.machine.waiters.NextAbout(ctx, revision, subjects...)
}

// LocalView returns what this node has applied so far, which may be old.
func (n *Node) LocalView() *fsm.View { return n.machine.state.View() }

// read returns this node's state after catchUp has succeeded.
func (n *Node) read(ctx context.Context, catchUp func(context.Context) error) (*fsm.View, error) {
	// Fast path: the first attempt usually succeeds.  It needs no derived context, since each of its
	// waits has its own timeout.
	if catchUp(ctx) == nil {
		return n.LocalView(), nil
	}
	ctx, cancel := n.forward.bounded(ctx)
	defer cancel()
	err := n.forward.retry(ctx, catchUp)
	if errors.Is(err, ErrUnknownOutcome) {
		return nil, fmt.Errorf("%w: %w", ErrNoLeader, context.Cause(ctx))
	}
	if err != nil {
		return nil, err
	}
	return n.LocalView(), nil
}
