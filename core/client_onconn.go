package core

import (
	"context"
	"errors"
	"net"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// connectedHost is the host that Pyro5 puts into the URI of an object behind a connected socket.
const connectedHost = "<<connected-socket>>"

// NewProxyOnConn returns a proxy for an object at the other end of an existing connection, such as
// a socket pair (Pyro5 docs, "Using Pyro objects over an existing connected socket").  There is no
// handshake: the first call asks for the object's metadata.  Calls run one at a time.  Once the
// connection has failed, all calls fail.
//
// The caller closes nc.  Close leaves it open, with a deadline in the past.  The options for
// connecting do not apply: Resolver, Handshake, Credentials, ConnectTimeout, Dial and TLS. An empty
// Serializer means serpent, because nothing can be negotiated.
func NewProxyOnConn(nc net.Conn, object string, opts ProxyOptions) *Proxy {
	if opts.Serializer == "" {
		opts.Serializer = "serpent"
	}
	opts.MaxConns, opts.MaxIdle, opts.Plain = 1, 1, true
	p := NewProxy(python.URI{Protocol: python.ProtocolObject, Object: object, Host: connectedHost}, opts)
	p.given, p.only, p.minIdle = &givenConn{nc: nc}, true, 1
	return p
}

// givenConn is the connection of [NewProxyOnConn].  The pool's only permit guards it.
type givenConn struct {
	nc   net.Conn
	used bool
}

// errUsedUp means that a proxy from NewProxyOnConn has lost its connection, and cannot reconnect.
var errUsedUp = errors.New("the connection that the proxy was made with has ended")

// connect makes the connection ready for calls.
func (g *givenConn) connect(ctx context.Context, p *Proxy) (*clientConn, error) {
	version := p.opts.version()
	s, err := p.opts.serializerFor(version, p.opts.Serializer)
	if err != nil {
		return nil, err
	}
	if g.used {
		return nil, &TransportError{Endpoint: connectedHost, Op: opConnect, Err: errUsedUp}
	}
	c := newClientConn(p, g.nc, connectedHost, p.uri.Object, s)
	c.setVersion(version)
	c.Socket = borrowedConn{g.nc}
	if err := c.askMetadata(ctx); err != nil {
		g.used = c.broken
		return nil, unwritten(err)
	}
	g.used = true
	c.opened.Store(true)
	p.observeConn(ConnOpened)
	return c, nil
}

// askMetadata fetches the metadata that a handshake would have delivered.
func (c *clientConn) askMetadata(ctx context.Context) error {
	var meta any
	v := newCall("get_metadata", &meta, []any{c.object})
	defer v.Free()
	v.kind, v.object = ofDaemon, daemonID
	err := c.invoke(ctx, v, 0)
	if err == nil {
		err = v.store(ctx)
	}
	if err != nil {
		return err
	}
	if c.members, err = newMembers(meta, c.object); err != nil {
		return c.badReply(err)
	}
	if c.members.isEmpty() {
		return c.badReply(c.errNothingExposed())
	}
	return nil
}

// unwritten marks an error of askMetadata as one after which the user's call did not run.
func unwritten(err error) error {
	if e, ok := errors.AsType[*TransportError](err); ok {
		own := *e
		own.Op, own.Written = opHandshake, false
		return &own
	}
	if e, ok := errors.AsType[*python.Exception](err); ok {
		return &TransportError{Endpoint: connectedHost, Op: opHandshake, Err: e}
	}
	if e, ok := errors.AsType[*LocalError](err); ok && e.Executed {
		return &TransportError{Endpoint: connectedHost, Op: opHandshake, Err: e.Err}
	}
	return err
}

// borrowedConn is a connection that the program owns.  Close only unblocks its reads and writes.
type borrowedConn struct{ net.Conn }

func (c borrowedConn) Close() error { return c.SetDeadline(wire.LongAgo) }
