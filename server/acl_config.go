package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// aclCommitTimeout bounds one attempt to commit the configured ACL.
const aclCommitTimeout = 5 * time.Second

// aclShareTimeout bounds one attempt of shareACL.  It is short because the monitor's round waits for it.
const aclShareTimeout = time.Second

// configuredACLDocument names the [fsm.Document] with the nodes' latest configured ACL.  It outlasts the rules that a
// client sets, so that a new or returning node can tell an edited file from one that the client has overruled.
const configuredACLDocument = "configured-acl"

// aclActorPrefix begins the actor of an ACL that a node has committed.
const aclActorPrefix = "node "

var errACLPending = errors.New("the configured ACL is not committed yet")

func (c *Config) checkACL() error {
	const f, next field = "ACL", "NextACL"
	if c.ACL == "" && c.NextACL != nil {
		return invalid(next, textf("%s has no effect without %s", next, f), textf("set both, or neither"))
	}
	if c.ACL == "" {
		return nil
	}
	rules, err := acl.Parse(c.ACL)
	if err == nil {
		err = rules.Check()
	}
	if err != nil {
		return invalid(f, textf("%s: %v", f, err), textf("see docs/operate/access.md for an example"))
	}
	return nil
}

// openACLRecord reads the record, and begins one if any configured ACL is a change.  That cannot wait until
// the node is ready, because only the first start of a restored node knows that its ACL is that of a backup.
func (n *Node) openACLRecord(isJustRestored bool) {
	n.aclRecord = readACLRecord(n.cfg.DataDir, n.log)
	if _, exists := n.aclRecord.get(); !exists && (isJustRestored || n.cfg.ACL == "") {
		n.aclRecord.set("")
	}
}

// isACLChanged reports whether the configured ACL is a newer decision than the one in force.  It is not if this
// node has dealt with it before, or if the other nodes have, and a client has overruled it since.
func (n *Node) isACLChanged(view *fsm.View, inForce *fsm.Document) bool {
	last, hasRecord := n.aclRecord.get()
	switch {
	case hasRecord && last == "":
		return true
	case hasRecord && sameRules(last, n.cfg.ACL):
		return false
	case strings.HasPrefix(inForce.Actor, aclActorPrefix):
		return !sameRules(inForce.Text, n.cfg.ACL)
	}
	if shared, exists := view.Document(configuredACLDocument); exists {
		return !sameRules(shared.Text, n.cfg.ACL)
	}
	// Stored data: up to release 0.10 there was no record and no such document.  The client's rules may be a
	// revocation, so they stay.
	return hasRecord
}

// shareACL stores the recorded ACL in configuredACLDocument, if it is in force or the document is missing.
// It only logs a failure, since a cluster with full disks must still serve, and aclDiffers tries again.
func (n *Node) shareACL() {
	text, _ := n.aclRecord.get()
	raft := n.raft.Load()
	if last, exists := raft.LocalView().Document(configuredACLDocument); exists {
		if inForce, _ := n.rules(); sameRules(last.Text, text) || !sameRules(inForce, text) {
			return
		}
	}
	ctx, cancel := context.WithTimeout(n.aborted, aclShareTimeout)
	defer cancel()
	r, err := raft.Apply(ctx, fsm.Command{Kind: fsm.KindPutDocument, Name: configuredACLDocument, Settings: text, Actor: aclActorPrefix + n.Addr()})
	if err != nil || r.Code != fsm.OK {
		n.log.Debug("share the configured ACL", "error", err, "code", r.Code)
	}
}

func (n *Node) isACLPending() bool {
	select {
	case <-n.aclSettled:
		return false
	default:
		return true
	}
}

// installACL retries until commitACL succeeds.  Until then the node is unready and
// holds clients back, so a new cluster is never open under the default rules.
func (n *Node) installACL(ctx context.Context) {
	retry := backoff.New(startPoll, readyPoll)
	for n.isACLPending() {
		err := n.commitACL(ctx)
		if err == nil {
			n.aclRecord.set(n.cfg.ACL)
			n.shareACL()
			close(n.aclSettled)
			return
		}
		n.log.Debug("commit the configured ACL", "error", err)
		if !deadline.Sleep(ctx, retry.Next()) {
			return
		}
	}
}

// commitACL returns nil once this node has applied the configured ACL, or has found a newer one in force.
func (n *Node) commitACL(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, aclCommitTimeout)
	defer cancel()
	raft := n.raft.Load()
	view, err := raft.View(ctx)
	if err != nil {
		return err
	}
	before, hadACL := view.Document(nameserver.RulesDocument)
	if hadACL && before.Text == n.cfg.ACL {
		return nil
	}
	if hadACL && !n.isACLChanged(view, before) {
		if !sameRules(before.Text, n.cfg.ACL) {
			n.log.Warn("the cluster's ACL stays in force, and differs from the configured one, which has not changed", "set-by", before.Actor)
		}
		return nil
	}
	r, err := raft.Apply(ctx, fsm.Command{Kind: fsm.KindPutDocument, Name: nameserver.RulesDocument, Settings: n.cfg.ACL, Actor: aclActorPrefix + n.Addr()})
	if err != nil {
		return err
	}
	if r.Code != fsm.OK {
		return fmt.Errorf("refused with code %d", r.Code)
	}
	if hadACL && !sameRules(before.Text, n.cfg.ACL) {
		n.log.Warn("the configured ACL has replaced the cluster's, which had other rules", "set-by", before.Actor)
	} else {
		n.log.Info("the configured ACL has replaced the cluster's")
	}
	_, err = raft.View(ctx) // a follower applies the entry later than the leader
	return err
}

// aclDiffers reports whether the configured ACL of the next start has other rules than those in force.
// The error is the one with which that start would fail.
func (n *Node) aclDiffers() (differs bool, err error) {
	if n.cfg.ACL == "" || n.isACLPending() {
		return false, nil
	}
	next := Config{ACL: n.cfg.ACL}
	if n.cfg.NextACL != nil {
		next.ACL, err = n.cfg.NextACL()
		if err != nil {
			return false, err
		}
	}
	inForce, _ := n.rules()
	if sameRules(inForce, next.ACL) {
		// Another node or a client has applied an edited file.  If this node's next start took it for a
		// change, it would undo any revocation that comes in between.
		n.aclRecord.set(next.ACL)
		n.shareACL()
		return false, nil
	}
	n.shareACL()
	return true, next.checkACL()
}

// sameRules compares the texts of two ACLs.  An empty one stands for the default rules.
func sameRules(a, b string) bool {
	if a == b {
		return true
	}
	rulesA, errA := acl.Parse(cmp.Or(a, acl.Default))
	rulesB, errB := acl.Parse(cmp.Or(b, acl.Default))
	return errA == nil && errB == nil && rulesA.Equal(rulesB)
}
