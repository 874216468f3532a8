// Package servedcall has what a daemon and the methods of this module tell each other about a call and
// its connection, beyond core.CallInfo and core.Observer.
package servedcall

import (
	"context"
	"crypto/x509"
	"net"
)

// OnewayKey is the context key of the bool that [IsOneway] returns.
type OnewayKey struct{}

// IsOneway reports whether ctx belongs to a served call whose caller gets no reply.
func IsOneway(ctx context.Context) bool {
	isOneway, _ := ctx.Value(OnewayKey{}).(bool)
	return isOneway
}

// DialedAddrKey is the context key of the net.Addr that [DialedAddr] returns.
type DialedAddrKey struct{}

// DialedAddr returns the address at which the client of a served call has reached the daemon, or nil.
func DialedAddr(ctx context.Context) net.Addr {
	addr, _ := ctx.Value(DialedAddrKey{}).(net.Addr)
	return addr
}

// DismissKey is the context key of the func() that [Dismiss] calls.
type DismissKey struct{}

// Dismiss drains the connection of a served call, so that its client makes a new one.
func Dismiss(ctx context.Context) {
	if dismiss, ok := ctx.Value(DismissKey{}).(func()); ok {
		dismiss()
	}
}

// HandshakeObserver is a daemon's core.Observer that also wants to know about the credentials of clients.
type HandshakeObserver interface {
	// ObserveRefusal gets the error of a handshake that TLS or the daemon has refused.
	ObserveRefusal(peer net.Addr, err error)
	// ObserveCertificate gets the certificate of a client that was admitted.  The daemon calls closed when
	// the connection ends.
	ObserveCertificate(certificate *x509.Certificate) (closed func())
}
