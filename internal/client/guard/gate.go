package guard

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/peeraddr"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
)

// Validator is a [core.DaemonOptions].ValidateHandshake.
type Validator = func(ctx context.Context, handshake any) (any, error)

// defaultAnswer is what a daemon without a validator answers to a handshake.
const defaultAnswer = "hello"

// handshake is what a guard of package acl, within the program's validator, has found out.
type handshake struct {
	client      *Client // nil if there is no such guard
	checksCalls bool
}

type handshakeKey struct{}

// Identified tells the [Guard] of the handshake of ctx, if there is one, that another guard has verified
// the client's token, which is valid only once.  checksCalls says that this guard also applies the rules.
func Identified(ctx context.Context, c Client, checksCalls bool) {
	if h, ok := ctx.Value(handshakeKey{}).(*handshake); ok {
		h.client, h.checksCalls = &c, checksCalls
	}
}

// ValidateHandshake runs the program's validator, identifies the client, and gives its connection a gate.
// A client without credentials may connect, as health checks do, but the gate denies its calls.
func (g *Guard) ValidateHandshake(ctx context.Context, hello any) (answer any, err error) {
	var own handshake
	answer = defaultAnswer
	if g.opts.Validate != nil {
		if answer, err = g.opts.Validate(context.WithValue(ctx, handshakeKey{}, &own), hello); err != nil {
			return nil, err
		}
	}
	if own.checksCalls && g.opts.Intercepts {
		return answer, nil // The program's guard may know the object by another name.
	}
	now := g.policy.Load()
	if own.client == nil {
		c, err := g.identify(ctx, now)
		if err != nil {
			return nil, err
		}
		own.client = &c
	}
	info, c := core.CallInfoFrom(ctx), *own.client
	name := cmp.Or(info.Principal, c.Name)
	if name == "" && !c.Forwarded && !c.hasUncheckedVoucher { // Otherwise the certificate is that of a node.
		name = auth.NameOf(info.PeerCertificate())
	}
	core.SetPrincipal(ctx, name)
	peer, dialed := info.Peer, servedcall.DialedAddr(ctx)
	servedcall.SetGate(ctx, &gate{guard: g, client: c, name: name, isLocal: sync.OnceValue(func() bool {
		if c.Forwarded {
			return c.Local
		}
		return peeraddr.IsLocal(peer, dialed)
	})})
	_, isAsked := info.Annotations[servertoken.GreetingRequest]
	if isAsked || (g.identifies(now) && answer == any(defaultAnswer)) {
		return servertoken.Greeting, nil
	}
	return answer, nil
}

func (g *Guard) identifies(p *policy) bool {
	return !p.isOpen || (g.opts.AlwaysIdentify && g.self != nil) // At a stock name server the guard never starts.
}

// identify asks the nodes only about a token that matters, so that a call needs them no more than it must.
func (g *Guard) identify(ctx context.Context, now *policy) (Client, error) {
	_, token := servertoken.Presented(ctx)
	isVoucher := token != "" && !isUserToken(token)
	if now.required.Secret || (isVoucher && g.identifies(now)) {
		return g.verifier.Identify(ctx, g.self(core.CallInfoFrom(ctx).Object))
	}
	c := newClient(ctx, token, Verdict{})
	c.hasUncheckedVoucher = isVoucher
	return c, nil
}

// gate judges the calls of one connection.
type gate struct {
	guard     *Guard
	client    Client
	name      string
	isLocal   func() bool
	rights    atomic.Pointer[rights] // for the object that was called last
	hasLogged atomic.Bool
}

// rights are the results of [objectPolicy.denials].
type rights struct {
	of      *objectPolicy
	reasons map[string]string
}

// Allows implements [servedcall.Gate].
func (t *gate) Allows(object, member string) bool {
	now := t.guard.policy.Load()
	return now.isOpen || (!t.mustReconnect(now) && t.denial(now, object, member) == "")
}

// Check implements [servedcall.Gate].
func (t *gate) Check(ctx context.Context, object, member string) error {
	now := t.guard.policy.Load()
	if now.isOpen {
		return nil
	}
	if t.mustReconnect(now) {
		return Dismiss(ctx)
	}
	reason := t.denial(now, object, member)
	if reason == "" {
		return nil
	}
	err := python.PermissionError.New("%s may not call:%s.%s (%s)", cmp.Or(t.name, "a caller without a name"), object, member, reason)
	if !t.hasLogged.Swap(true) { // The caller of a one-way method learns nothing.
		t.guard.logDenial(ctx, err)
	}
	return err
}

func (t *gate) mustReconnect(now *policy) bool {
	return t.client.hasUncheckedVoucher || t.client.MustReconnect(now.required)
}

// denial returns why the client may not use a member, or "".
func (t *gate) denial(now *policy, object, member string) string {
	if reason := t.client.Missing(now.required); reason != "" {
		return reason
	}
	of := now.objects[object]
	if t.client.IsNodeFor(object) || of == nil {
		return ""
	}
	r := t.rights.Load()
	if r == nil || r.of != of {
		r = &rights{of, of.denials(t.name, t.isLocal)}
		t.rights.Store(r)
	}
	if reason, isKnown := r.reasons[member]; isKnown {
		return reason
	}
	return r.reasons[anyMember]
}

// logDenial logs at most one denial a second, so that a stranger cannot fill the log.
func (g *Guard) logDenial(ctx context.Context, err error) {
	now, last := time.Now().Unix(), g.loggedAt.Load()
	if now != last && g.loggedAt.CompareAndSwap(last, now) {
		g.opts.Logger.Warn("a call was denied", slog.Any("peer", core.CallInfoFrom(ctx).Peer), slog.Any("error", err))
	}
}
