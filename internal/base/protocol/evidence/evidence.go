// Package evidence says what an attempt to reach a peer has shown.
//
// Only bytes from a peer show that it is alive.  An error may shorten the wait for a silent peer, but
// it may excuse the peer only with evidence.  So an error that is not listed here shows nothing.  Each
// watcher draws its own conclusion from the others.
package evidence

import (
	"crypto/tls"
	"errors"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
)

// DrainTimeout is how long a call waits for a silent server after its last drain notice.  The notice
// does not carry the server's own timeout, so this is the longest of the servers' defaults.
const DrainTimeout = 20 * time.Second

// Kind is what an attempt has shown.
type Kind int

const (
	// None means that nothing has come from the peer.
	None Kind = iota
	// Answered means that the peer has replied, even if only to refuse the connection.  A TLS alert
	// counts too, so a proxy that ends TLS itself can make a dead server look alive.
	Answered
	// Untrusted means that the peer has replied with a certificate that this process rejects.
	Untrusted
	// PortClosed means that the peer drains or has ended, or that a firewall rejects connections.
	PortClosed
	// Unresolved means that DNS has neither resolved nor denied the name.  Either side may be at fault.
	Unresolved
	// NotTried means that this process is out of files, memory or local ports.
	NotTried
)

// Of classifies the error of a new connection and its handshake.
func Of(err error) Kind {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		if lookup.IsNotFound {
			return None
		}
		return Unresolved
	}
	_, isRefusal := errcode.OfRefusal(err)
	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case err == nil, isRefusal, isTLSAlert(err):
		return Answered
	case isUntrusted:
		return Untrusted
	case sockerr.IsRefused(err):
		return PortClosed
	case sockerr.IsExhausted(err), sockerr.IsAddrUnavailable(err):
		return NotTried
	}
	return None
}

// isTLSAlert reports whether the peer has sent an alert.  Package tls marks that only by this text.
func isTLSAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}
