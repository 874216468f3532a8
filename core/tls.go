package core

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/handshake"
)

// serverTLS wraps nc in TLS if the daemon requires it.  With TLSOptional, [dial.AcceptTLS] decides
// later.
func (d *Daemon) serverTLS(nc net.Conn) net.Conn {
	if d.opts.TLS == nil || d.opts.TLSOptional {
		return nc
	}
	return handshake.Server(nc, d.opts.TLS)
}

// PeerCertificate returns the client's verified certificate, or nil.
func (i *CallInfo) PeerCertificate() *x509.Certificate {
	if i == nil || i.TLS == nil || len(i.TLS.VerifiedChains) == 0 {
		return nil
	}
	return i.TLS.PeerCertificates[0]
}

// tlsConfig returns the configuration for the next connection, or nil if that does not use TLS.
func (o *ProxyOptions) tlsConfig() *tls.Config {
	if o.TLSSource != nil {
		return o.TLSSource()
	}
	return o.TLS
}

// clientTLS does the handshake of TLS as a client, if the options ask for TLS.
func (o *ProxyOptions) clientTLS(ctx context.Context, nc net.Conn, address string) (net.Conn, error) {
	config := o.tlsConfig()
	if config == nil {
		return nc, nil
	}
	return dial.TLS(ctx, nc, address, dial.ModernTLS(config), o.TLSCommonName)
}
