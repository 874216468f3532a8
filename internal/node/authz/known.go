// Package authz applies a cluster's ACL at a node: it holds requests back until a restarted node has
// the current rules, and maps gateway requests to permissions.
package authz

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// catchUpTimeout is how long callers wait for a node to learn the ACL, counted from the first caller.
// It is longer than an election.
const catchUpTimeout = 5 * time.Second

// Known tracks whether a node has its cluster's current ACL.  After a start it has a stale one, or
// none, until it has caught up with the leader.
type Known struct {
	// CatchUp waits until the node can take its first calls.  It returns nil only if the node has been up to
	// date with a leader at some time since its start.
	CatchUp func(ctx context.Context) error

	known atomic.Bool
	once  sync.Once
	until time.Time // deadline for callers; set by once
}

// Check is for [acl.GuardOptions].Ready.
func (k *Known) Check(ctx context.Context) error {
	if k.known.Load() {
		return nil
	}
	k.once.Do(func() { k.until = time.Now().Add(catchUpTimeout) })
	ctx, cancel := context.WithDeadline(ctx, k.until)
	defer cancel()
	if err := k.CatchUp(ctx); err != nil {
		e := python.ConnectionClosedError.New("this node has started, and does not know the rules yet: %v", err) // the client retries at another node
		e.NotExecuted = true
		return e
	}
	k.known.Store(true)
	return nil
}

// CheckAdmin returns the check for diagnostics, which require the admin permission.  While the ACL is
// unknown it also admits local callers, so that a cluster without a quorum can be repaired.
func (k *Known) CheckAdmin(guard *acl.Guard) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		err := guard.Check(ctx, acl.Admin, "")
		if c, ok := acl.CallerFrom(ctx); err != nil && ok && c.IsLocal() && !k.known.Load() {
			return nil
		}
		return err
	}
}
