package core

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// tlsProbeTimeout bounds the question whether a server speaks TLS.
const tlsProbeTimeout = 250 * time.Millisecond

// connectOrExplain is connectVersion, but returns [ErrTLSRequired] if a server has hung up because it requires TLS.
// Servers in Go say so themselves, and those in Python do not.
//
// That error ends the retries of a call, so a hang-up is not enough: a server that restarts hangs up too.  The server
// must answer a TLS handshake, and then hang up on a plain one again.
func (d *connector) connectOrExplain(ctx context.Context, uri python.URI) (*clientConn, error) {
	c, err := d.connectVersion(ctx, uri)
	if !mayRequireTLS(err) || d.proxy.opts.tlsConfig() != nil || !d.speaksTLS(ctx, uri) {
		return c, err
	}
	if c, err = d.connectVersion(ctx, uri); !mayRequireTLS(err) {
		return c, err
	}
	_, address := uri.Address()
	return nil, &TransportError{Endpoint: address, Op: opHandshake, Err: &dial.RefusedError{Endpoint: address, Reason: errcode.ReasonNoTLS}}
}

// mayRequireTLS reports whether the server has ended the handshake with nothing, or with something that may be an
// alert of TLS.
func mayRequireTLS(err error) bool {
	e, ok := errors.AsType[*TransportError](err)
	return ok && e.Op == opHandshake && (hungUp(err) || errors.Is(e.Err, io.ErrUnexpectedEOF) || errors.Is(e.Err, python.ProtocolError))
}

func (d *connector) speaksTLS(ctx context.Context, uri python.URI) bool {
	ctx, cancel := context.WithTimeout(ctx, tlsProbeTimeout)
	defer cancel()
	network, address := uri.Address()
	nc, err := d.dial(ctx, network, address)
	if err != nil {
		return false
	}
	defer nc.Close()
	return dial.SpeaksTLS(ctx, nc)
}
