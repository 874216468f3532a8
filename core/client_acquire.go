package core

import (
	"context"
	"errors"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// conn is a connection for calls. There are two kinds: calls share a [muxConn], and take a
// [clientConn] in turns, as plain Pyro does.
type conn interface {
	// roundTrip makes a call, whose result is in v.Result then.
	roundTrip(ctx context.Context, v *Invocation) error
	ping(ctx context.Context) error
	offers() *members

	// release gives the connection back after err. It reports whether to try again with another
	// connection: this one had ended before or is full, and nothing was sent on it.
	release(ctx context.Context, err error) (again bool)

	// successor returns the connection that a stream goes on with, mostly this one.
	successor(ctx context.Context) conn
	// breaks reports whether the error of a call for an item ends its stream.
	breaks(err error) bool
	// endStream gives back a connection that a stream had.
	endStream()
}

// with runs f with a connection, and again with another one while nothing could be sent. The
// connection is shared if the server takes that, unless f needs one alone.
func (p *Proxy) with(ctx context.Context, alone bool, f func(c conn) error) error {
	for {
		c, err := p.conn(ctx, alone)
		if err != nil {
			return err
		}
		if err = f(c); !c.release(ctx, err) {
			return err
		}
		alone = alone || err == errFull
	}
}

// conn returns a connection until its release.
func (p *Proxy) conn(ctx context.Context, alone bool) (conn, error) {
	if !alone {
		if m := p.mux.Load(); m != nil {
			return m, nil
		}
		if m, err := p.muxed(ctx); m != nil || err != nil {
			return m, err
		}
	}
	return p.take(ctx)
}

// take returns a connection for the caller alone, an idle one or a new one, until release.
func (p *Proxy) take(ctx context.Context) (conn, error) {
	if err := p.acquirePermit(ctx); err != nil {
		return nil, err
	}
	c, err := p.idleConn(ctx)
	if c == nil && err == nil {
		c, err = p.connect(ctx)
	}
	if err != nil {
		p.releasePermit()
		return nil, err
	}
	return c, nil
}

func isUnwritten(err error) bool {
	e, ok := errors.AsType[*TransportError](err)
	return ok && !e.Written
}

// connect makes a connection that is ready for calls.
func (p *Proxy) connect(ctx context.Context) (*clientConn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	pending := &connecting{cancel}
	if err := p.track(pending); err != nil {
		return nil, err
	}
	defer p.untrack(pending)
	generation := p.generation.Load()
	c, err := p.connectOnce(ctx)
	if err != nil {
		return nil, err
	}
	c.generation = generation
	if err := p.track(c); err != nil {
		c.Close()
		return nil, err
	}
	p.known.Store(c.members)
	if c.mux {
		p.plain.Store(p.opts.Plain) // whatever the server was before
	}
	return c, nil
}

// connectOnce resolves the address and connects.
func (p *Proxy) connectOnce(ctx context.Context) (*clientConn, error) {
	if p.given != nil {
		return p.given.connect(ctx, p)
	}
	uri, err := p.resolve(ctx)
	if err != nil {
		return nil, err
	}
	return p.connectTo(ctx, uri)
}

// muxed returns the connection for many calls at once, which it makes if need be; nil if the server
// takes one call at a time.
func (p *Proxy) muxed(ctx context.Context) (*muxConn, error) {
	if m := p.mux.Load(); m != nil {
		return m, nil
	}
	if p.plain.Load() {
		return nil, nil
	}
	before := p.lastTimeout.Load()
	select {
	case p.connectLock <- struct{}{}:
		defer func() { <-p.connectLock }()
	case <-ctx.Done():
		return nil, &TransportError{Endpoint: p.uri.String(), Op: opConnect, Err: contextError(ctx)}
	}
	if m := p.mux.Load(); m != nil || p.plain.Load() {
		return m, nil
	}
	alike := ctx.Value(connectTimeoutKey{}) == nil // it is as patient as the other callers
	if unheard := p.lastTimeout.Load(); unheard != before && alike {
		return nil, *unheard // or else each caller would wait for all before it to fail
	}
	if err := p.acquirePermit(ctx); err != nil {
		return nil, err
	}
	c, err := p.connect(ctx)
	if err != nil {
		if alike && errors.Is(err, errConnectTimeout) || errors.Is(err, ErrSilent) {
			p.lastTimeout.Store(new(err))
		}
		p.releasePermit()
		return nil, err
	}
	if !c.mux {
		p.plain.Store(true)
		p.release(c)
		return nil, nil
	}
	p.releasePermit() // it does not count: it serves all
	if err := c.bound(context.Background()); err != nil {
		c.Close()
		return nil, err
	}
	m := newMuxConn(c)
	if err := p.track(m); err != nil {
		m.Close()
		return nil, err
	}
	p.untrack(c)
	if old := p.mux.Swap(m); old != nil {
		old.retire() // it answers again
	}
	if err := m.stillOpen(); err != nil {
		p.leave(m)
		return nil, err
	}
	return m, nil
}

// leave takes a connection out of use.
func (p *Proxy) leave(m *muxConn) {
	p.mux.CompareAndSwap(m, nil)
	p.untrack(m)
}

// resolve asks for the address of the object, at every connect, because it moves.
func (p *Proxy) resolve(ctx context.Context) (python.URI, error) {
	if uri := p.URI(); uri.Protocol == python.ProtocolObject {
		return uri, nil
	}
	fault := &TransportError{Endpoint: p.uri.String(), Op: opResolve}
	if p.opts.Resolver == nil {
		fault.Err = errors.New("no resolver for a URI that is not PYRO")
		return python.URI{}, fault
	}
	uri, err := p.opts.Resolver.Resolve(ctx, p.uri)
	switch {
	case err != nil:
		fault.Err = err
	case uri.Protocol != python.ProtocolObject:
		fault.Err = fmt.Errorf("resolved to %s, which is no PYRO uri", uri)
	default:
		return uri, nil
	}
	return python.URI{}, fault
}
