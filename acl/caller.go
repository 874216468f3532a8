package acl

import (
	"context"
	"net"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/peeraddr"
)

// Caller is the client that requests an action.
type Caller struct {
	// Name is the name of the caller's certificate, secret or token.  It is empty for an anonymous
	// caller.
	Name    string
	Address string // host:port, for display
	// Local reports that the caller is a program on this machine.
	Local bool
	// Stranger marks a caller that lacks the required authentication.  All its actions are denied.
	Stranger bool

	peer, dialed net.Addr // the ends of its connection, for computing Local when a rule needs it
}

// String returns the name, the address, or both.
func (c Caller) String() string {
	switch {
	case c.Name == "":
		return c.Address
	case c.Address == "":
		return c.Name
	}
	return c.Name + "@" + c.Address
}

// Who serializes the identity of the caller of ctx, for [Guard.As].  It is empty for the program
// itself.
func (g *Guard) Who(ctx context.Context) string {
	c, ok := CallerFrom(ctx)
	if !ok {
		return ""
	}
	host, _, _ := net.SplitHostPort(c.Address)
	if c.IsLocal() {
		host = local
	}
	return c.Name + "@" + host
}

// As returns a context with the caller that [Guard.Who] serialized, on this node or another.
func (g *Guard) As(ctx context.Context, who string) context.Context {
	name, address, ok := strings.CutLast(who, "@")
	if !ok {
		return ctx
	}
	c := Caller{Name: name, Address: address}
	c.Local = c.Address == local
	return WithCaller(ctx, c)
}

type callerKey struct{}

// WithCaller returns a context whose caller is c.  It is for callers that do not arrive through a
// [core.Daemon], such as HTTP clients.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerFrom returns the caller of ctx: the one set by [WithCaller], or the client of the served
// call that ctx belongs to.  It returns false for the program's own contexts.
func CallerFrom(ctx context.Context) (Caller, bool) {
	if c, ok := ctx.Value(callerKey{}).(Caller); ok {
		return c, true
	}
	info := core.CallInfoFrom(ctx)
	if info == nil {
		return Caller{}, false
	}
	switch c := core.ConnValue(ctx).(type) {
	case client:
		return c.Caller, true
	case Caller: // the client of a gateway
		return c, true
	}
	c := Caller{Name: info.Principal, peer: info.Peer, dialed: servedcall.DialedAddr(ctx)}
	if c.Name == "" {
		c.Name = auth.NameOf(info.PeerCertificate())
	}
	if info.Peer != nil {
		c.Address = info.Peer.String()
	}
	return c, true
}

// IsLocal reports whether the caller runs on this machine: its address is one of the machine's own.
// A loopback address does not count if the caller has dialed another interface, as the sidecar of a
// service mesh does for the clients on other machines.
func (c Caller) IsLocal() bool {
	if c.Local || c.peer == nil {
		return c.Local
	}
	return peeraddr.IsLocal(c.peer, c.dialed)
}
