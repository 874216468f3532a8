package acl

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/client/guard"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Follow returns a guard with the ACL of a cluster, for a program that has a [core.Daemon] of its own.
// [naming.Serve] needs none, since it enforces the ACL by itself.  The guard polls for new rules every second until ctx ends.  While no node answers, the
// last rules stay in force.  Follow waits for a starting node to learn the rules, and fails if the
// client's timeout ends first.
//
// Callers must be authenticated: give the server's [core.DaemonOptions] a ValidateHandshake from
// [Guard.Authenticate], or from package auth.  Each object also needs [Guard.Intercept].  Without it,
// everybody who can connect may call every method.  Apart from the checks of errors, a server looks like this:
//
//	files, err := certs.Open(certs.Options{Cert: "bank.pem", Key: "bank.key", CA: "ca.pem"})
//	guard, err := acl.Follow(ctx, cluster.Names, acl.GuardOptions{})
//	var d *core.Daemon
//	validate, err := guard.Authenticate(ctx, func(id string) python.URI { return d.URI(id) })
//	d, err = core.Listen("10.0.0.7:0", core.DaemonOptions{TLS: files.Server(), ValidateHandshake: validate})
//	uri, err := d.Register("bank", bank, expose.Options{Intercept: guard.Intercept("bank")})
//
// If naming.Serve gets both parts of a guard, it leaves the checks to them.
func Follow(ctx context.Context, ns *naming.Client, opts GuardOptions) (*Guard, error) {
	ctx = naming.WithConsistency(ctx, naming.MaxAge(guard.PollInterval))
	first, err := ns.Rules(ctx)
	if err != nil {
		return nil, err
	}
	var now atomic.Pointer[naming.Rules]
	now.Store(&first)
	g := NewGuard(func() (string, uint64) { r := now.Load(); return r.Text, r.Revision }, opts)
	g.nodes = ns
	go func() {
		tick := time.NewTicker(guard.PollInterval)
		defer tick.Stop()
		reachable := true
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			if clients := g.clients.Load(); clients != nil {
				bounded, cancel := context.WithTimeout(ctx, guard.NodeTimeout)
				_ = clients.refresh(bounded) // an outage is logged below
				cancel()
			}
			next, err := ns.Rules(ctx)
			if err == nil {
				now.Store(&next)
			} else if reachable && ctx.Err() == nil {
				g.opts.Logger.Warn("cannot fetch the ACL from any node; the previous one stays in force", slog.Any("error", err))
			}
			reachable = err == nil
		}
	}()
	return g, nil
}

// Intercept returns a function for [expose.Options].Intercept that refuses the calls that the ACL
// denies.  object is the object's name in the rules.  If [naming.Serve] serves several objects,
// they share the function, and each is checked under the name that it is served by.
func (g *Guard) Intercept(object string) func(ctx context.Context, member string, run func(context.Context) error) error {
	if g != nil {
		g.intercepts.Store(true)
	}
	return func(ctx context.Context, member string, run func(context.Context) error) error {
		if g == nil {
			return run(ctx)
		}
		called := cmp.Or(servedcall.ObjectName(ctx), object)
		if err := g.checkCall(ctx, called, member); err != nil {
			return err
		}
		return run(ctx)
	}
}
