package core

import (
	"context"
	"io"
	"maps"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
)

// Caller is what a [Proxy] of one endpoint and a proxy of an object group have in common.
type Caller interface {
	// Call runs a method and stores its result in out, which is nil or a pointer (see
	// [python.Convert]).  A last argument of type [python.Kwargs] holds keyword arguments.  A
	// method that the server marks as oneway has no result, so None is stored.
	Call(ctx context.Context, method string, out any, args ...any) error
	// Attr reads an attribute into out.
	Attr(ctx context.Context, name string, out any) error
	// SetAttr writes an attribute.
	SetAttr(ctx context.Context, name string, value any) error
	// Close drops all connections.  Calls in flight fail; later ones return [ErrClosed].
	Close() error
}

// Resolver turns a PYRONAME or PYROMETA URI into the PYRO URI of an object.
type Resolver interface {
	Resolve(ctx context.Context, uri python.URI) (python.URI, error)
}

// Proxy calls one remote object.  It connects on first use, pools idle connections, and reconnects
// after a failure.  It is safe for concurrent use.  Concurrent calls run in parallel: multiplexed
// on one connection if the server supports that, and otherwise on a connection each.
//
// An error is a *[TransportError] if no reply came, a *[python.Exception] if the server answered
// with an exception, a *[LocalError] if the request could not be sent or its result could not be
// stored, and [ErrClosed] after Close.  An unknown method is a LocalError with an AttributeError,
// as in Pyro5.
//
// Calls are at most once: nothing is sent twice.  The proxy replaces an idle connection that the
// server has closed before it writes a call, so a restart of the server between two calls goes
// unnoticed.  (Read-only calls that follow each other within 50 µs skip that check.) It first pings
// a connection that was idle for 30 s, which a firewall may have dropped.
//
// If a server of this project answers neither calls nor PING on a multiplexed connection for half a
// second, or a third of SilenceTimeout if that is less, new calls use another connection.  Calls in
// flight wait until their contexts end, at most for SilenceTimeout.  Python's servers do not answer
// PING during a call, so only its context ends a lost call to them.
type Proxy struct {
	rotation tcpdial.Rotation

	uri          python.URI
	opts         ProxyOptions
	mux          atomic.Pointer[muxConn]                 // the multiplexed connection for new calls, or nil
	silent       atomic.Int32                            // unresponsive connections that were replaced
	lostOneway   atomic.Bool                             // a connection has failed with unconfirmed oneway calls
	delivering   atomic.Int32                            // discarded plain connections that still deliver oneway calls
	plainStreams atomic.Int32                            // open item streams on plain connections
	plain        atomic.Bool                             // calls are not multiplexed
	connectLock  chan struct{}                           // lets one caller connect and negotiate while the others wait
	lastTimeout  atomic.Pointer[error]                   // error of the latest connect under connectLock that timed out
	known        atomic.Pointer[members]                 // metadata from the latest connection
	bound        atomic.Pointer[python.URI]              // overrides uri after Bind
	visitor      *Visitor                                // the client whose calls the proxy forwards; usually nil
	given        *givenConn                              // the only connection; nil if the proxy makes its own
	observers    atomic.Pointer[map[string]CallObserver] // keyed by method; copy-on-write

	pool
	connector
}

var _ Caller = (*Proxy)(nil)

// NewProxy makes a proxy; it does no I/O.  Mistakes in opts are reported when the proxy connects.
func NewProxy(uri python.URI, opts ProxyOptions) *Proxy {
	p := new(Proxy)
	p.init(uri, opts)
	return p
}

func (p *Proxy) init(uri python.URI, opts ProxyOptions) {
	setDefault(&opts.MaxMessageBytes, defaultMaxReplyBytes)
	if opts.ConnectTimeout == 0 {
		opts.ConnectTimeout = defaultConnectTimeout
	}
	setDefault(&opts.SilenceTimeout, defaultSilenceTimeout)
	if opts.Handshake == nil {
		opts.Handshake = defaultHandshake
	}
	opts.Plain = opts.Plain || opts.IsolateCalls
	p.uri, p.opts = uri, opts
	p.connectLock = make(chan struct{}, 1)
	p.connector.proxy = p
	p.pool.uri, p.maxIdle, p.open = &p.uri, opts.MaxIdle, make(map[io.Closer]struct{})
	setDefault(&p.maxIdle, max(opts.MaxConns, 0))
	p.usesQuota = p.maxIdle == 0
	setDefault(&p.maxIdle, defaultMaxIdle)
	if !opts.IsolateCalls {
		p.minIdle = 1
	}
	p.plain.Store(opts.Plain || (opts.Serializer != "" && opts.Serializer != "msgpack") || opts.version() == wire.Version48)
	if opts.MaxConns > 0 {
		p.permits, p.done = make(chan struct{}, opts.MaxConns), make(chan struct{})
	}
}

// URI returns the URI that the proxy was made with, or the one that [Proxy.Bind] resolved.  Proxies
// with equal URIs call the same object.
func (p *Proxy) URI() python.URI {
	if bound := p.bound.Load(); bound != nil {
		return *bound
	}
	return p.uri
}

// MarshalPython implements [python.Marshaler].  A proxy is sent as its URI, serializer and known
// metadata.  Its handshake stays behind, since that may be a password.
func (p *Proxy) MarshalPython() (any, error) { return p.state(), nil }

func (p *Proxy) state() python.ProxyState {
	s := python.ProxyState{URI: p.URI(), Handshake: defaultHandshake, Serializer: p.opts.Serializer}
	if m := p.known.Load(); m != nil {
		s.Oneway, s.Methods, s.Attrs = m.Oneway, m.Methods, m.Attrs
	}
	return s
}

// Call implements [Caller].  When ctx ends, Call stops waiting and closes a connection that is not
// multiplexed; the method may still run.  If the method returns a stream, out must be a **[Stream],
// *[Stream] or *any.
func (p *Proxy) Call(ctx context.Context, method string, out any, args ...any) error {
	v := newCall(method, out, args)
	defer v.Free()
	return p.Invoke(ctx, v)
}

// CallOneway sends a call without waiting for a reply.  A nil error means only that the call was
// written, or queued for writing on a multiplexed connection.
func (p *Proxy) CallOneway(ctx context.Context, method string, args ...any) error {
	v := newCall(method, nil, args)
	defer v.Free()
	v.Oneway()
	return p.Invoke(ctx, v)
}

// Attr implements [Caller].
func (p *Proxy) Attr(ctx context.Context, name string, out any) error {
	v := newCall("__getattr__", out, []any{name})
	defer v.Free()
	v.kind = isAttribute
	return p.Invoke(ctx, v)
}

// SetAttr implements [Caller].
func (p *Proxy) SetAttr(ctx context.Context, name string, value any) error {
	v := newCall("__setattr__", nil, nil)
	defer v.Free()
	v.kind, v.args = isAttribute, []any{name, value}
	return p.Invoke(ctx, v)
}

// Metadata returns what the object offers, connecting if need be.
func (p *Proxy) Metadata(ctx context.Context) (meta Metadata, err error) {
	if m := p.mux.Load(); m != nil {
		m.isQuiet() // discards the connection if the server has closed it
	}
	err = p.with(ctx, false, func(c conn) error {
		if c, ok := c.(*clientConn); ok && c.isStale() {
			return c.fault(opSend, false, errStale)
		}
		meta = c.offers().copied()
		return nil
	})
	return meta, err
}

// Ping connects if need be and sends Pyro's PING message.
func (p *Proxy) Ping(ctx context.Context) error {
	return p.with(ctx, false, func(c conn) error { return c.ping(ctx) })
}

// Close implements [Caller].  It first waits until the server has read the oneway calls of a
// multiplexed connection, for up to 30 s.  Those of a plain connection are delivered in the background.
// Its only error says that such calls may be lost, now or with a connection that failed earlier.
func (p *Proxy) Close() (err error) {
	p.mu.Lock()
	open, idle := p.open, p.idle
	if !p.closed && p.done != nil {
		close(p.done)
	}
	p.closed, p.idle, p.open = true, nil, nil
	if p.sweeper != nil {
		p.sweeper.Stop()
	}
	for _, c := range idle {
		spares.give(c)
	}
	p.mu.Unlock()
	for _, c := range idle {
		c.confirmReplies()
		c.closeAfterOneway()
		delete(open, c)
	}
	for c := range open { // without the lock: TLS sends close_notify, which may block
		if c.Close() == errUnconfirmed { // the error of a discarded socket is of no interest
			err = errUnconfirmed
		}
	}
	if p.lostOneway.Swap(false) {
		return errUnconfirmed
	}
	return err
}

var _ Invoker = (*Proxy)(nil)

// Invoke implements [Invoker].
func (p *Proxy) Invoke(ctx context.Context, v *Invocation) error {
	switch {
	case p.opts.Intercept != nil:
		return p.opts.Intercept(ctx, p.URI(), v.method, func(ctx context.Context) error { return p.observed(ctx, v) })
	case p.opts.Observer != nil:
		return p.observed(ctx, v)
	}
	return p.send(ctx, v)
}

// observed calls send, and reports the call to the observer if there is one.
func (p *Proxy) observed(ctx context.Context, v *Invocation) error {
	if p.opts.Observer == nil {
		return p.send(ctx, v)
	}
	start := time.Now()
	v.sent, v.received = 0, 0
	err := p.send(ctx, v)
	if isPushedBack(err) { // pushback: the call is retried at another server
		return err
	}
	p.observer(v.method).ObserveCall(Observation{Took: time.Since(start), Outcome: OutcomeOf(err), Sent: v.sent, Received: v.received})
	return err
}

// send makes a call, and stores the result if it is a call by name.  It spells out the loop of
// [Proxy.with], because every frame above a parked caller costs time when it wakes.
func (p *Proxy) send(ctx context.Context, v *Invocation) error {
	blob, err := v.blob()
	if err != nil {
		return err
	}
	for again, alone := true, blob != nil; again; {
		var c conn
		if c, err = p.conn(ctx, alone); err != nil {
			return err
		}
		offered := c.offers()
		if v.pinned != nil && v.pinned != offered {
			if err := (Pinned{p, v.pinned}).check(offered); err != nil {
				c.release(ctx, nil)
				return err
			}
		}
		if limit := offered.timeout(ctx, v.method); limit > 0 {
			err = roundTripWithin(ctx, limit, c, v)
		} else {
			err = c.roundTrip(ctx, v)
		}
		again = c.release(ctx, err)
		alone = alone || err == errFull
	}
	if err != nil || !v.named {
		return err
	}
	return v.store(ctx)
}

func roundTripWithin(ctx context.Context, limit time.Duration, c conn, v *Invocation) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return c.roundTrip(ctx, v)
}

// daemon returns the daemon whose objects are sent as proxies in calls with ctx, or nil.
func (p *Proxy) daemon(ctx context.Context) *Daemon {
	if p.opts.Daemon != nil {
		return p.opts.Daemon
	}
	if call, ok := ctx.Value(servedCallKey{}).(*servedCall); ok && call.conn != nil {
		return call.conn.daemon
	}
	return nil
}

// maxObserved limits the cached observers, in case method names come from untrusted input.
const maxObserved = 256

// observer returns the observer of a method. p.opts.Observer must not be nil.
func (p *Proxy) observer(method string) CallObserver {
	known := p.observers.Load()
	if known != nil {
		if o, ok := (*known)[method]; ok {
			return o
		}
	}
	name := method
	if method == batchMethod {
		name = "__batch__"
	}
	o := p.opts.Observer.Method(p.uri.Object, name)
	next := map[string]CallObserver{method: o}
	if known != nil {
		if len(*known) >= maxObserved {
			return o
		}
		maps.Copy(next, *known)
	}
	p.observers.CompareAndSwap(known, &next) // after a lost race, the next call looks it up again
	return o
}

func (p *Proxy) observeConn(e ConnEvent) {
	if p.opts.Observer != nil {
		p.opts.Observer.ObserveConn(e)
	}
}
