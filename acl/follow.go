package acl

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// followEvery is how often a server of objects asks for the rules.
const followEvery = time.Second

// Follow returns a guard with the rules of a cluster, for a server of objects that clients call
// directly.  The guard asks for new rules each second until ctx ends.  While no node answers, the
// last ones hold.
//
// It needs to know who calls: give the server's [core.DaemonOptions] a ValidateHandshake of package
// auth.
func Follow(ctx context.Context, ns *naming.Client, opts GuardOptions) (*Guard, error) {
	ctx = naming.WithConsistency(ctx, naming.MaxAge(followEvery))
	first, err := ns.Rules(ctx)
	if err != nil {
		return nil, err
	}
	var now atomic.Pointer[naming.Rules]
	now.Store(&first)
	g := NewGuard(func() (string, uint64) { r := now.Load(); return r.Text, r.Revision }, opts)
	go func() {
		tick := time.NewTicker(followEvery)
		defer tick.Stop()
		reachable := true
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			next, err := ns.Rules(ctx)
			if err == nil {
				now.Store(&next)
			} else if reachable && ctx.Err() == nil {
				g.opts.Logger.Warn("no node tells the rules, so the last ones hold", slog.Any("error", err))
			}
			reachable = err == nil
		}
	}()
	return g, nil
}

// Intercept returns a function for [expose.Options].Intercept, which refuses calls of an object
// that the rules do not allow.  object is the name that the rules have for it.
func (g *Guard) Intercept(object string) func(ctx context.Context, member string, run func(context.Context) error) error {
	return func(ctx context.Context, member string, run func(context.Context) error) error {
		if err := g.CheckCall(ctx, object, member); err != nil {
			return err
		}
		return run(ctx)
	}
}
