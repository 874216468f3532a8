package acl

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/client/guard"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// authenticator identifies the clients of an object server with the help of the nodes.
type authenticator struct {
	guard.Verifier
	nodes    *naming.Client
	required atomic.Pointer[guard.Credentials]
}

// client is the value of an authenticated connection.
type client struct {
	Caller
	identity guard.Client
}

// Authenticate returns a [core.DaemonOptions].ValidateHandshake for a guard from [Follow].  It
// identifies a client by its server token or certificate, and a routed client by the identity that
// the forwarding node vouches for.  self returns the URI under which an object is registered, as
// [core.Daemon.URI] does.
//
// A client without the credentials that the nodes require may connect, as health checks do, but
// [Guard.Intercept] denies its calls.  The validator uses [core.SetConnValue].
func (g *Guard) Authenticate(ctx context.Context, self func(id string) python.URI) (func(ctx context.Context, handshake any) (any, error), error) {
	if g == nil || g.nodes == nil {
		return nil, errors.New("acl: Authenticate needs a guard from Follow")
	}
	a := &authenticator{nodes: g.nodes}
	a.Ask = func(ctx context.Context, token string, server python.URI) (guard.Verdict, error) {
		verdict, err := g.nodes.Authenticate(ctx, token, server)
		return guard.Verdict(verdict), err
	}
	if err := a.refresh(ctx); err != nil {
		return nil, err
	}
	g.clients.CompareAndSwap(nil, a)
	return func(ctx context.Context, _ any) (any, error) {
		identity, err := g.clients.Load().Identify(ctx, self(core.CallInfoFrom(ctx).Object))
		if err != nil {
			return nil, err
		}
		c := client{identity: identity}
		c.Caller, _ = CallerFrom(ctx)
		c.Name = cmp.Or(identity.Name, c.Name)
		if identity.Forwarded {
			c.Caller = Caller{Name: identity.Name, Address: c.Address, Local: identity.Local}
		}
		core.SetPrincipal(ctx, c.Name)
		core.SetConnValue(ctx, c)
		guard.Identified(ctx, identity, g.intercepts.Load())
		if !g.intercepts.Load() {
			// Omit the guard's greeting, so that the status keeps warning that calls may bypass the
			// ACL.
			return "hello", nil
		}
		return servertoken.Greeting, nil
	}, nil
}

// refresh fetches what the nodes require of clients.
func (a *authenticator) refresh(ctx context.Context) error {
	secret, certificate, err := a.nodes.RequiredCredentials(ctx)
	a.Outage.Store(err != nil)
	if err == nil {
		a.required.Store(&guard.Credentials{Secret: secret, Certificate: certificate})
	}
	return err
}

// checkCall is [Guard.CheckCall] for the client of the connection of ctx.
func (g *Guard) checkCall(ctx context.Context, object, member string) error {
	a := g.clients.Load()
	if a == nil || !core.IsServed(ctx) {
		return g.CheckCall(ctx, object, member)
	}
	required := *a.required.Load()
	c, ok := core.ConnValue(ctx).(client)
	c.Stranger = !ok || c.identity.Missing(required) != ""
	switch {
	case c.identity.Node && c.identity.IsNodeFor(core.CallInfoFrom(ctx).Object): // the first test spares other calls a CallInfo
		return nil
	case c.identity.MustReconnect(required):
		return guard.Dismiss(ctx)
	}
	return g.CheckCall(WithCaller(ctx, c.Caller), object, member)
}
