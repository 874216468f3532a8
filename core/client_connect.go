package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/openfiles"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
)

// connector makes the connections of a proxy, and remembers what the server speaks.
type connector struct {
	proxy   *Proxy
	serpent atomic.Bool                // the server did not want msgpack
	pyro4   atomic.Pointer[python.URI] // an address of a server that answered in protocol 48; nil if there was none
}

// connectTo makes a connection, unless the proxy backs off from the server.
func (d *connector) connectTo(ctx context.Context, uri python.URI) (*clientConn, error) {
	backoff := d.proxy.opts.Backoff
	if backoff == nil || ctx.Err() != nil {
		return d.connectInTime(ctx, uri)
	}
	if err := backoff.admit(uri); err != nil {
		return nil, err
	}
	began := time.Now()
	c, err := d.connectInTime(ctx, uri)
	backoff.record(uri, time.Since(began), err)
	return c, err
}

// connectTimeout returns the timeout of [WithConnectTimeout], or else that of the options.
func (d *connector) connectTimeout(ctx context.Context) time.Duration {
	timeout, ok := ctx.Value(connectTimeoutKey{}).(time.Duration)
	if !ok {
		return d.proxy.opts.ConnectTimeout
	}
	return timeout
}

// connectInTime makes a connection within ConnectTimeout.
func (d *connector) connectInTime(ctx context.Context, uri python.URI) (*clientConn, error) {
	timeout := d.connectTimeout(ctx)
	if timeout <= 0 {
		return d.connectOrExplain(ctx, uri)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errConnectTimeout)
	defer cancel()
	c, err := d.connectOrExplain(ctx, uri)
	if e, ok := errors.AsType[*TransportError](err); ok && e.Op == opHandshake && e.Err == context.DeadlineExceeded {
		<-ctx.Done() // the socket's timer fired first, and only ctx knows the cause
		e.Err = contextError(ctx)
	}
	return c, err
}

// connectVersion connects with the configured protocol, or else detects the server's.  Stock
// servers answer a CONNECT of the wrong protocol in their own.
func (d *connector) connectVersion(ctx context.Context, uri python.URI) (*clientConn, error) {
	version := d.proxy.opts.version()
	if version == wire.Version48 || d.proxy.opts.Protocol != 0 {
		return d.connectBy(ctx, uri, version)
	}
	server := uri
	server.Object = ""
	if known := d.pyro4.Load(); known != nil && *known == server {
		c, err := d.connectBy(ctx, uri, wire.Version48)
		if !errors.Is(err, wire.ErrVersion502) {
			return c, err
		}
	}
	c, err := d.connectBy(ctx, uri, wire.ProtocolVersion)
	if !errors.Is(err, wire.ErrVersion48) {
		return c, err
	}
	if c, err = d.connectBy(ctx, uri, wire.Version48); err == nil {
		d.pyro4.Store(&server)
	}
	return c, err
}

func (d *connector) connectBy(ctx context.Context, uri python.URI, version int) (*clientConn, error) {
	switch version {
	case wire.Version48:
	case wire.ProtocolVersion:
		return d.connect502(ctx, uri)
	default:
		_, err := d.proxy.opts.serializerFor(version, "")
		return nil, err
	}
	serializer := d.proxy.opts.Serializer
	if serializer == "" {
		serializer = "serpent" // Pyro4's default; msgpack is not accepted by default
	}
	return d.dialAndHandshake(ctx, uri, serializer, wire.Version48)
}

// connect502 makes a connection of protocol 502.
func (d *connector) connect502(ctx context.Context, uri python.URI) (*clientConn, error) {
	switch {
	case d.proxy.opts.Serializer != "":
		return d.dialAndHandshake(ctx, uri, d.proxy.opts.Serializer, wire.ProtocolVersion)
	case d.serpent.Load():
		return d.dialAndHandshake(ctx, uri, "serpent", wire.ProtocolVersion)
	}
	c, err := d.dialAndHandshake(ctx, uri, "msgpack", wire.ProtocolVersion)
	if err != nil && hungUp(err) {
		return d.fallBack(ctx, uri)
	}
	return c, err
}

// fallBack connects with serpent to a server that hung up on msgpack, as a stock server does if it
// lacks the serializer.  A restarting server hangs up too, so msgpack is tried once more after
// serpent has worked.
func (d *connector) fallBack(ctx context.Context, uri python.URI) (*clientConn, error) {
	c, err := d.dialAndHandshake(ctx, uri, "serpent", wire.ProtocolVersion)
	if err != nil {
		return nil, err
	}
	again, err := d.dialAndHandshake(ctx, uri, "msgpack", wire.ProtocolVersion)
	if err == nil {
		c.Close()
		return again, nil
	}
	if hungUp(err) {
		d.serpent.Store(true)
	}
	return c, nil
}

// hungUp reports whether the server closed during the handshake.
func hungUp(err error) bool {
	e, ok := errors.AsType[*TransportError](err)
	return ok && e.Op == opHandshake && (errors.Is(e.Err, io.EOF) || sockerr.IsReset(e.Err))
}

func (d *connector) dialAndHandshake(ctx context.Context, uri python.URI, serializer string, version int) (*clientConn, error) {
	s, err := d.proxy.opts.serializerFor(version, serializer)
	if v := d.proxy.visitor; v != nil {
		s, err = v.serializer, nil
	}
	if err != nil {
		return nil, err
	}
	network, address := uri.Address()
	nc, err := d.dial(ctx, network, address)
	if err != nil {
		d.proxy.observeConn(ConnFailed)
		if ctx.Err() != nil {
			err = contextError(ctx)
		}
		return nil, &TransportError{Endpoint: address, Op: opConnect, Err: err}
	}
	c := newClientConn(d.proxy, nc, address, uri.Object, s)
	c.setVersion(version)
	if sign := d.proxy.opts.ServerToken; sign != nil && version != wire.Version48 {
		if token := sign(uri); token != "" {
			ctx = WithAnnotation(ctx, wire.AnnotationServerToken, []byte(token))
		}
	}
	data, err := d.handshakeData(ctx)
	if err == nil {
		err = c.handshake(ctx, data, d.proxy.opts.ValidateHandshake)
	}
	if err != nil {
		c.Close()
		d.proxy.observeConn(ConnFailed)
		return nil, err
	}
	c.opened.Store(true)
	d.proxy.observeConn(ConnOpened)
	return c, nil
}

// handshakeData returns the handshake value for CONNECT.
func (d *connector) handshakeData(ctx context.Context) (any, error) {
	if d.proxy.opts.Credentials == nil {
		return d.proxy.opts.Handshake, nil
	}
	data, err := d.proxy.opts.Credentials(ctx)
	if err != nil {
		return nil, &LocalError{Err: fmt.Errorf("core: credentials: %w", err)}
	}
	return data, nil
}

// dialSocket opens a connection without TLS.
func (p *Proxy) dialSocket(ctx context.Context, network, address string) (net.Conn, error) {
	if p.opts.Dial != nil {
		return p.opts.Dial(ctx, network, address)
	}
	return p.rotation.Host(ctx, network, address)
}

// dial opens the connection, TLS included.  The system's own connections have TCP_NODELAY and
// keep-alive by Go's default.
func (d *connector) dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialing := ctx
	timeout, hasOwnTimeout := ctx.Value(dialTimeoutKey{}).(time.Duration)
	if hasOwnTimeout {
		var cancel context.CancelFunc
		dialing, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	nc, err := d.proxy.dialSocket(dialing, network, address)
	if err == nil {
		err = openfiles.Kept().Admit(nc, openfiles.Outgoing)
	}
	if err != nil {
		return nil, err
	}
	wire.SetKeepaliveTimeout(nc, d.proxy.opts.SilenceTimeout)
	return d.proxy.opts.clientTLS(ctx, nc, address)
}
