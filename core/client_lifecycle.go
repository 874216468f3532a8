package core

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

// Release closes idle connections at once, and the others when their calls and streams have ended.
// The proxy remains usable: the next call resolves the URI again and connects (Pyro5:
// _pyroRelease).
func (p *Proxy) Release() {
	p.generation.Add(1)
	p.dropIdle()
	if m := p.mux.Load(); m != nil && p.mux.CompareAndSwap(m, nil) {
		m.retire()
	}
}

// Bind resolves the URI once and for all: from then on [Proxy.URI] is the PYRO URI that was found,
// and calls go there wherever the name moves (Pyro5: _pyroBind).  It connects, too, and changes
// nothing if that fails.  Other connections are released.
func (p *Proxy) Bind(ctx context.Context) error {
	isNew := p.URI().Protocol != python.ProtocolObject
	if isNew {
		if err := p.bind(ctx); err != nil {
			return err
		}
	}
	_, err := p.Metadata(ctx)
	if err != nil && isNew {
		p.bound.Store(nil)
	}
	return err
}

func (p *Proxy) bind(ctx context.Context) error {
	uri, err := p.resolve(ctx)
	if err != nil {
		return err
	}
	select { // a connect in progress may still use another address
	case p.connectLock <- struct{}{}:
		defer func() { <-p.connectLock }()
	case <-ctx.Done():
		return &TransportError{Endpoint: p.uri.String(), Op: opConnect, Err: contextError(ctx)}
	}
	p.bound.Store(&uri)
	p.Release()
	return nil
}

// Backoff between attempts to reconnect.  Pyro5 always waits for the maximum.
const (
	reconnectFirst = 50 * time.Millisecond
	reconnectMax   = 2 * time.Second
)

// Reconnect releases all connections and connects again, with exponential backoff from 50 ms to 2 s
// (Pyro5: _pyroReconnect).  It returns the last error when ctx ends, or if the error is permanent:
// the proxy is closed, or its options are invalid.
func (p *Proxy) Reconnect(ctx context.Context) error {
	p.Release()
	retry := backoff.New(reconnectFirst, reconnectMax)
	for {
		_, err := p.Metadata(ctx)
		_, isTransport := errors.AsType[*TransportError](err)
		if !isTransport || ctx.Err() != nil || errors.Is(err, ErrClosed) || errors.Is(err, errUsedUp) {
			return err
		}
		if !retry.Wait(ctx) {
			return err
		}
	}
}

// Copy returns a proxy of the same object with the same options and no connection.
func (p *Proxy) Copy() *Proxy {
	c := NewProxy(p.uri, p.opts)
	c.bound.Store(p.bound.Load())
	c.known.Store(p.known.Load())
	return c
}

// NewProxyFrom returns a proxy for the object that a received proxy state refers to.  The state's
// serializer and handshake apply unless opts sets them.  Nothing else is taken from the state, so
// an untrusted address gets no secrets but those in opts.
func NewProxyFrom(s python.ProxyState, opts ProxyOptions) *Proxy {
	p := new(Proxy)
	p.initFrom(s, opts)
	return p
}

func (p *Proxy) initFrom(s python.ProxyState, opts ProxyOptions) {
	if _, known := python.SerializerByName(s.Serializer); known && opts.Serializer == "" {
		opts.Serializer = s.Serializer
	}
	if opts.Handshake == nil {
		opts.Handshake = s.Handshake
	}
	p.init(s.URI, opts)
	p.known.Store(&members{Methods: s.Methods, Oneway: s.Oneway, Attrs: s.Attrs})
}

// UnmarshalPython implements [python.Unmarshaler]: a proxy, a URI or the text of one becomes a new
// proxy without options.  It is for [python.Convert]; p must not have been used.
func (p *Proxy) UnmarshalPython(value any) error {
	var state python.ProxyState
	switch v := value.(type) {
	case python.ProxyState:
		state = v
	case python.URI:
		state.URI = v
	case string:
		var err error
		if state.URI, err = python.ParseURI(v); err != nil {
			return err
		}
	default:
		return fmt.Errorf("got %s, want *core.Proxy", python.Describe(value))
	}
	p.initFrom(state, ProxyOptions{})
	return nil
}

// IsConnected reports whether the proxy has a connection for calls, idle or not.  It does no I/O, so
// the server may have gone since: [Proxy.Ping] finds that out.
func (p *Proxy) IsConnected() bool {
	if p.isClosed() {
		return false
	}
	return p.mux.Load() != nil || p.hasPlainConn()
}

// IsPlain reports whether the proxy's calls are known not to be multiplexed, because of its options or
// because the server that it last connected to does not multiplex.
func (p *Proxy) IsPlain() bool { return p.plain.Load() }
