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

// catchUpTimeout is how long callers wait for a node that does not know the rules yet, from the first one
// on.  It is longer than an election takes.
const catchUpTimeout = 5 * time.Second

// Known says whether a node knows the rules of its cluster.  When it starts it has old ones, or
// none, until it has applied what the other nodes have.
type Known struct {
	// CatchUp returns nil once the node has applied all that was committed before some moment after
	// its start.
	CatchUp func(ctx context.Context) error

	known atomic.Bool
	once  sync.Once
	until time.Time // callers wait; set by once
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
		e := python.ConnectionClosedError.New("this node has started, and does not know the rules yet: %v", err) // the client asks another one
		e.NotExecuted = true
		return e
	}
	k.known.Store(true)
	return nil
}

// CheckAdmin returns what lets those who may administer the cluster see how a node is.  Programs on
// its machine may, too, while it does not know the rules: a cluster without a majority is repaired
// like that.
func (k *Known) CheckAdmin(guard *acl.Guard) func(ctx context.Context) error {
	return func(ctx context.Context) error {
		err := guard.Check(ctx, acl.Admin, "")
		if c, ok := acl.CallerFrom(ctx); err != nil && ok && c.IsLocal() && !k.known.Load() {
			return nil
		}
		return err
	}
}
