package acl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const (
	nodeTimeout = 2 * time.Second
	// resumeTimeout replaces nodeTimeout for a client that was verified before.  It fits within the
	// client's connect timeout.
	resumeTimeout = 250 * time.Millisecond
	maxResumed    = 10_000
	maxUserToken  = 512 // bytes; package auth refuses a longer one
)

// authenticator identifies the clients of an object server with the help of the nodes.
type authenticator struct {
	nodes                         *naming.Client
	needsSecret, needsCertificate atomic.Bool
	outage                        atomic.Bool

	mu       sync.Mutex                       // guards verified
	verified map[string]naming.Authentication // keyed by resumption key
}

// client is the value of an authenticated connection.
type client struct {
	Caller
	token, certificate bool // the credentials that the client has proved
	uncheckedToken     bool // it sent a token while the nodes had no secrets to check it with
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
	a := &authenticator{nodes: g.nodes, verified: map[string]naming.Authentication{}}
	if err := a.refresh(ctx); err != nil {
		return nil, err
	}
	g.clients.CompareAndSwap(nil, a)
	return func(ctx context.Context, _ any) (any, error) {
		info := core.CallInfoFrom(ctx)
		verdict, err := g.clients.Load().verify(ctx, self(info.Object))
		if err != nil {
			return nil, err
		}
		c := client{token: verdict.Verified, certificate: verdict.Forwarded || info.PeerCertificate() != nil}
		_, token := servertoken.Presented(ctx)
		c.uncheckedToken = !verdict.Verified && isUserToken(token)
		c.Caller, _ = CallerFrom(ctx)
		c.Name = cmp.Or(verdict.Name, c.Name)
		if verdict.Forwarded {
			c.Caller = Caller{Name: verdict.Name, Address: c.Address, Local: verdict.Local}
		}
		core.SetPrincipal(ctx, c.Name)
		core.SetConnValue(ctx, c)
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
	a.outage.Store(err != nil)
	if err == nil {
		a.needsSecret.Store(secret)
		a.needsCertificate.Store(certificate)
	}
	return err
}

// verify checks the token of the handshake of ctx, if there is one.
func (a *authenticator) verify(ctx context.Context, self python.URI) (naming.Authentication, error) {
	key, token := servertoken.Presented(ctx)
	if token == "" {
		return naming.Authentication{}, nil
	}
	a.mu.Lock()
	last, known := a.verified[key]
	a.mu.Unlock()
	// A failure to verify counts as an outage below, so a user must not be able to cause one, as it
	// could with a token that names an absent node as its issuer.
	known = known && (last.Forwarded || isUserToken(token))
	if known && a.outage.Load() {
		return last, nil
	}
	timeout := nodeTimeout
	if known {
		timeout = resumeTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	verdict, err := a.nodes.Authenticate(ctx, token, self)
	if err != nil && known {
		return last, nil
	}
	if err != nil {
		return verdict, fmt.Errorf("the nodes cannot verify the token: %v", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.verified, key)
	if verdict.Refusal != "" {
		return verdict, fmt.Errorf("%w: %s", &auth.Denied{Reason: verdict.Refusal}, verdict.Refusal)
	}
	for random := range a.verified {
		if len(a.verified) < maxResumed {
			break
		}
		delete(a.verified, random)
	}
	a.verified[key] = verdict
	return verdict, nil
}

// isUserToken reports whether a token has the form that any node accepts or refuses by itself.
func isUserToken(token string) bool {
	return strings.HasPrefix(token, "p1:") && len(token) <= maxUserToken && utf8.ValidString(token)
}

// dismissIfUnchecked makes a client connect again if the cluster was closed after its handshake.
// Otherwise a user with a valid secret would be denied for as long as the connection lasts.  It
// returns the error for the present call, or nil if the client stays.  a may be nil.
func (a *authenticator) dismissIfUnchecked(ctx context.Context) error {
	c, _ := core.ConnValue(ctx).(client)
	if a == nil || !c.uncheckedToken || !a.needsSecret.Load() {
		return nil
	}
	servedcall.Dismiss(ctx)
	return &servedcall.NotRunError{Err: python.ConnectionClosedError.New("the cluster now requires a secret: connect again")}
}

// withClient returns ctx with the client of its connection as the caller.  a may be nil.
func (a *authenticator) withClient(ctx context.Context) context.Context {
	if a == nil || !core.IsServed(ctx) {
		return ctx
	}
	c, ok := core.ConnValue(ctx).(client)
	c.Stranger = !ok || (a.needsSecret.Load() && !c.token) || (a.needsCertificate.Load() && !c.certificate)
	return WithCaller(ctx, c.Caller)
}
