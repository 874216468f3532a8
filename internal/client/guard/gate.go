package guard

import (
	"cmp"
	"context"
	"fmt"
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
	} else {
		servedcall.DeclareSkippable(ctx)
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
	if reason := own.client.Missing(now.required); reason != "" && g.isStranger(core.CallInfoFrom(ctx)) {
		return nil, fmt.Errorf("%w: %s", &auth.Denied{Reason: reason}, reason)
	}
	servedcall.SetGate(ctx, g.newGate(ctx, *own.client))

	_, isAsked := core.CallInfoFrom(ctx).Annotations[servertoken.GreetingRequest]
	hasOwnAnswer := answer != any(defaultAnswer)
	if isAsked || (g.identifies(now) && !hasOwnAnswer) {
		return servertoken.Greeting, nil
	}
	return answer, nil
}

// isStranger reports whether a client has passed TLS only because its certificate is optional.
func (g *Guard) isStranger(info *core.CallInfo) bool {
	return g.opts.RefusesStrangers && info.TLS != nil && info.PeerCertificate() == nil && g.asksForCertificate()
}

// newGate returns the gate for the client of the handshake of ctx, and sets that client's principal.
func (g *Guard) newGate(ctx context.Context, c Client) *gate {
	info := core.CallInfoFrom(ctx)
	t := &gate{guard: g, principal: cmp.Or(info.Principal, c.Name), hasOwnName: info.Principal != ""}
	isThroughNode := c.Forwarded || c.hasUncheckedVoucher
	if t.principal == "" && !isThroughNode {
		t.principal = auth.NameOf(info.PeerCertificate())
	}
	core.SetPrincipal(ctx, t.principal)

	peer, dialed := info.Peer, servedcall.DialedAddr(ctx)
	t.isPeerLocal = sync.OnceValue(func() bool { return peeraddr.IsLocal(peer, dialed) })
	_, t.token = servertoken.Presented(ctx)
	t.caller.Store(t.newCaller(c))
	return t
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
	guard       *Guard
	principal   string // as the methods see it
	hasOwnName  bool   // the program's validator has set principal
	token       string
	isPeerLocal func() bool
	caller      atomic.Pointer[caller] // changes only if the token is verified late
	hasLogged   atomic.Bool
}

// caller is a client as the rules see it.
type caller struct {
	Client
	name    string
	isLocal func() bool
	rights  atomic.Pointer[rights] // for the object that was called last
}

// rights are the results of [objectPolicy.denials].
type rights struct {
	of      *objectPolicy
	reasons map[string]string
}

func (t *gate) newCaller(c Client) *caller {
	name, isLocal := cmp.Or(c.Name, t.principal), t.isPeerLocal
	if c.Forwarded {
		name, isLocal = c.Name, func() bool { return c.Local }
	}
	// For a forwarded call the validator has seen the node's certificate, so a user that the node names comes first.
	if t.hasOwnName && (!c.Forwarded || c.Name == "") {
		name = t.principal
	}
	return &caller{Client: c, name: name, isLocal: isLocal}
}

// Allows implements [servedcall.Gate].
func (t *gate) Allows(object, member string) bool {
	now := t.guard.policy.Load()
	if now.isOpen {
		return true
	}
	c := t.caller.Load()
	return !c.needsVerdict(now) && c.denial(now, object, member) == ""
}

// Check implements [servedcall.Gate].
func (t *gate) Check(ctx context.Context, object, member string) error {
	now, c := t.guard.policy.Load(), t.caller.Load()
	if now.isOpen {
		return nil
	}
	if c.needsVerdict(now) {
		c = t.verifyLate(ctx, c)
		if c == nil {
			return Dismiss(ctx)
		}
		// A denial may be due to the name that is still unknown, so the client should try again.
		if c.needsVerdict(now) && c.denial(now, object, member) != "" {
			return Dismiss(ctx)
		}
		// Only a new connection can show the methods the caller's name.  A one-way call would not be sent again.
		hasNewName := !t.hasOwnName && c.name != t.principal
		if hasNewName {
			refusal := Dismiss(ctx)
			if !servedcall.IsOneway(ctx) {
				return refusal
			}
		}
	}
	reason := c.denial(now, object, member)
	if reason == "" {
		return nil
	}
	err := python.PermissionError.New("%s may not call:%s.%s (%s)", cmp.Or(c.name, "a caller without a name"), object, member, reason)
	if !t.hasLogged.Swap(true) { // The caller of a one-way method learns nothing.
		t.guard.logDenial(ctx, err)
	}
	return err
}

// verifyLate has the token verified that was not needed at the handshake, so that closing a cluster loses no
// call.  It returns nil if that fails.
func (t *gate) verifyLate(ctx context.Context, old *caller) *caller {
	// The request must not take the served call's deadline or annotations along.
	asking, cancel := context.WithTimeout(t.guard.life, NodeTimeout)
	defer cancel()
	verdict, err := t.guard.nodes.AuthenticateLate(asking, t.token, t.guard.self(old.object))
	if err != nil || verdict.Refusal != "" {
		return nil
	}
	c := newClient(ctx, t.token, verdict)
	c.object = old.object
	if !verdict.Verified { // That node has no secrets yet, and would admit this call.  The next call asks again.
		c.proved.Secret = true
		return t.newCaller(c)
	}
	verified := t.newCaller(c)
	t.caller.Store(verified)
	return verified
}

// needsVerdict reports whether the caller's token was not needed at its handshake, but is now.
func (c *caller) needsVerdict(now *policy) bool {
	return c.hasUncheckedVoucher || c.MustReconnect(now.required)
}

// denial returns why the caller may not use a member, or "".
func (c *caller) denial(now *policy, object, member string) string {
	if reason := c.Missing(now.required); reason != "" {
		return reason
	}
	if c.IsNodeFor(object) {
		return ""
	}
	of := now.objects[object]
	if of == nil {
		return "the server has no rules for this object"
	}
	r := c.rights.Load()
	if r == nil || r.of != of {
		r = &rights{of, of.denials(c.name, c.isLocal)}
		c.rights.Store(r)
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
