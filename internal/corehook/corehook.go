// Package corehook gives this module access to state that package core does not export.  Package
// core sets the variables when it is initialized.
package corehook

import (
	"context"
	"crypto/x509"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/callid"
)

// HasStreams reports whether a *core.Proxy has item streams that have not ended.
var HasStreams func(proxy any) bool

// IsPlain reports whether a *core.Proxy is known to use connections that are not multiplexed.
var IsPlain func(proxy any) bool

// IsConnected reports whether a *core.Proxy has a connection open.
var IsConnected func(proxy any) bool

// IsOneway reports whether ctx is that of a method whose caller gets no reply.
var IsOneway func(ctx context.Context) bool

// DialedAddr returns the address at which the client of a served call has reached the daemon, or nil.
var DialedAddr func(ctx context.Context) net.Addr

// DismissClients drains the present connections to an object of a *core.Daemon, which goes on accepting
// new ones.  areGone reports whether all of them have ended.
var DismissClients func(daemon any, object string) (areGone func() bool)

// OwnsStream reports whether a *core.Forwarded is about an item stream that began at a *core.Proxy.
var OwnsStream func(proxy, request any) bool

// OffersHandBack reports whether the server of a *core.Proxy is known to hand calls back on request.
var OffersHandBack func(proxy any) bool

// WithHandBack returns a context whose call fails with a [HandedBack] if its server has no free
// worker and offers that.
var WithHandBack func(ctx context.Context) context.Context

// HandedBack is the error of a call that a busy server has handed back without running it.
type HandedBack struct {
	Err  error         // the server's exception
	Wait time.Duration // how long the call would probably have waited
	Step time.Duration // what each queued call of the method adds to that; 0 if the server does not know
}

func (e *HandedBack) Error() string { return e.Err.Error() }

func (e *HandedBack) Unwrap() error { return e.Err }

// WithStableID returns a context for the attempts of one call, which carry that id.
var WithStableID func(ctx context.Context, id callid.ID) context.Context

// HandshakeObserver is a daemon's core.Observer that also wants to know about the credentials of clients.
type HandshakeObserver interface {
	// ObserveRefusal gets the error of a handshake that TLS or the daemon has refused.
	ObserveRefusal(err error)
	// ObserveCertificate gets the certificate of a client that was admitted.  The daemon calls closed when
	// the connection ends.
	ObserveCertificate(certificate *x509.Certificate) (closed func())
}
