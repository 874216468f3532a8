package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// aclCommitTimeout bounds one attempt to commit the configured ACL.
const aclCommitTimeout = 5 * time.Second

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
		return invalid(f, textf("%s: %v", f, err), textf("see docs/rights.md for an example"))
	}
	return nil
}

// installACL retries until the configured ACL is the cluster's.  Until then the node is unready and
// refuses clients, so a new cluster is never open under the default rules.
func (n *Node) installACL(ctx context.Context) {
	retry := backoff.New(startPoll, readyPoll)
	for n.aclPending.Load() {
		err := n.commitACL(ctx)
		if err == nil {
			n.aclPending.Store(false)
			return
		}
		n.log.Debug("commit the configured ACL", "error", err)
		if !deadline.Sleep(ctx, retry.Next()) {
			return
		}
	}
}

// commitACL returns nil once this node has applied the configured ACL.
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
	r, err := raft.Apply(ctx, fsm.Command{Kind: fsm.KindPutDocument, Name: nameserver.RulesDocument, Settings: n.cfg.ACL, Actor: "node " + n.Addr()})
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

// aclDiffers reports whether the next start would replace the ACL in force by other rules.  The error is
// the one with which that start would fail.
func (n *Node) aclDiffers() (differs bool, err error) {
	if n.cfg.ACL == "" || n.aclPending.Load() {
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
		return false, nil
	}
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
