package core

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// ErrContractChanged is the cause in a [LocalError] of a [Pinned] call that was not sent, because
// its connection declares other contracts.
var ErrContractChanged = errors.New("core: the server's contracts have changed")

// Pinned makes the calls of a [Proxy] on condition that the server's contracts are unchanged.
//
// Contracts belong to a connection, and a proxy reconnects silently, perhaps to another version of
// the server.  So code that retries or hedges by contract, like package failover, calls through a
// Pinned, and gets a new one after [ErrContractChanged].
type Pinned struct {
	proxy   *Proxy
	members *members // nil if there is no condition
}

// Pin pins the contracts that the proxy has seen last.  It does no I/O; [Proxy.Metadata] connects.
func (p *Proxy) Pin() Pinned {
	if known := p.known.Load(); known != nil {
		return Pinned{p, known}
	}
	return Pinned{p, new(members)}
}

// Contract returns the pinned contract of a method.
func (p Pinned) Contract(method string) expose.Contract { return p.members.Contracts[method] }

// IsOneway reports whether the server marks a method as oneway.  That is pinned too.
func (p Pinned) IsOneway(method string) bool { return slices.Contains(p.members.Oneway, method) }

// check returns an error unless a call may be sent on a connection that offers m.
func (p Pinned) check(m *members) error {
	if p.members == nil || p.members == m || m.agrees.Load() == p.members {
		return nil
	}
	if maps.Equal(m.Contracts, p.members.Contracts) && slices.Equal(m.Oneway, p.members.Oneway) {
		p.members.agrees.Store(nil) // otherwise the metadata of past connections would form a chain, and leak
		m.agrees.Store(p.members)
		return nil
	}
	p.proxy.known.Store(m)
	return &LocalError{Err: ErrContractChanged}
}

// Invoke is [Proxy.Invoke].
func (p Pinned) Invoke(ctx context.Context, v *Invocation) error {
	v.pinned = p.members
	err := p.proxy.Invoke(ctx, v)
	v.pinned = nil
	return err
}

// Call is [Proxy.Call].
func (p Pinned) Call(ctx context.Context, method string, out any, args ...any) error {
	v := newCall(method, out, args)
	defer v.Free()
	v.pinned = p.members
	return p.proxy.Invoke(ctx, v)
}

// Forward is [Proxy.Forward].
func (p Pinned) Forward(ctx context.Context, r *Forwarded) error {
	r.reply = r.reply[:0]
	return p.proxy.with(ctx, true, func(c conn) error {
		if err := p.check(c.offers()); err != nil {
			return err
		}
		return c.(*clientConn).forward(ctx, r)
	})
}
