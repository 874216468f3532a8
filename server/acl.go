package server

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// rules returns the cluster's ACL, as far as this node has applied the log.
func (n *Node) rules() (text string, revision uint64) {
	if raft := n.raft.Load(); raft != nil {
		if d, ok := raft.LocalView().Document(nameserver.RulesDocument); ok {
			return d.Text, d.Modified
		}
	}
	return "", 0
}

// isKnownToBeOpen reports whether the cluster has neither credentials nor an ACL.  A starting node
// cannot tell, since it has no ACL until it has caught up.
func (n *Node) isKnownToBeOpen(ctx context.Context) bool {
	if n.policy.Closed() || n.aclKnown.Check(ctx) != nil {
		return false
	}
	rules, _ := n.rules()
	return rules == ""
}

// catchUp returns once the node has dealt with its configured ACL, and has been up to date with a leader
// at any time since its start.
func (n *Node) catchUp(ctx context.Context) error {
	raft := n.raft.Load()
	if raft == nil {
		return errors.New("it reads its log")
	}
	select {
	case <-n.aclSettled:
	case <-ctx.Done():
	case <-n.aborted.Done():
	}
	if n.isACLPending() {
		return errACLPending
	}
	_, err := raft.RecentView(ctx, math.MaxInt64)
	return err
}

// awaitStart holds back the first calls of a node.  The event server starts a moment after the node has caught
// up, and until then it refuses calls, which a stock client would not retry.
func (n *Node) awaitStart(ctx context.Context) error {
	if err := n.catchUp(ctx); err != nil {
		return err
	}
	for !n.events.Running() {
		if !deadline.Sleep(ctx, startPoll) {
			break // The rules are known, so the other services can take calls.
		}
	}
	return nil
}

// changed passes the effects of a log entry to the audit log, the broker and the ACL guard.
func (n *Node) changed(changes []fsm.Change) {
	if n.audit != nil {
		n.auditChanges.Changed(changes)
	}
	n.events.Changes(changes)
	if slices.ContainsFunc(changes, func(c fsm.Change) bool { return c.Kind == fsm.ChangeDocument || c.Kind == fsm.ChangeRestored }) {
		n.guard.Changed()
	}
}
