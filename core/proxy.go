package core

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Caller is what a [Proxy] of one endpoint and a proxy of an object group have in common.
type Caller interface {
	// Call runs a method and stores its result in out, which is nil or a pointer (see
	// [python.Convert]).  A last argument of type [python.Kwargs] holds keyword arguments.  Of a
	// method that the server marks as oneway there is no result: None is stored.
	Call(ctx context.Context, method string, out any, args ...any) error
	// Attr reads an attribute into out.
	Attr(ctx context.Context, name string, out any) error
	// SetAttr writes an attribute.
	SetAttr(ctx context.Context, name string, value any) error
	// Close drops all connections.  Calls under way fail; later ones return [ErrClosed].
	Close() error
}

// Resolver turns a PYRONAME or PYROMETA URI into the PYRO URI of an object.
type Resolver interface {
	Resolve(ctx context.Context, uri python.URI) (python.URI, error)
}

// ProxyOptions set up a [Proxy]; the zero value is useful.
type ProxyOptions struct {
	// Serializer is "serpent", "marshal", "json" or "msgpack".  Empty means msgpack, or serpent
	// with a server that hangs up on msgpack in the handshake (a Python without that package), and
	// with protocol 48.  "xml" is for daemons of this project with AcceptXML.
	Serializer string
	// Formats are further serializers that Serializer can name, for servers that have them too
	// ([DaemonOptions].Formats).  Their ids and names must differ from those of package python.
	Formats []python.Serializer
	// SerpentBytesRepr makes bytes in serpent requests arrive in Python as bytes, not as a base64
	// dict.  The environment variable PYRO_SERPENT_BYTES_REPR turns it on too, as in Pyro5.
	SerpentBytesRepr bool
	// Resolver is asked at every connect for a URI that is not PYRO; without one such a URI is an
	// error.
	Resolver Resolver
	// Handshake is sent in CONNECT; nil means "hello", as in Pyro5.  It goes along when the proxy
	// is passed to others, as in Pyro5.
	Handshake any
	// Credentials, when not nil, makes what is sent in place of Handshake, for each connection
	// anew: tokens age.  It stays here when the proxy is passed to others.
	Credentials func(ctx context.Context) (any, error)
	// ValidateHandshake sees the server's answer to Handshake; its error fails the connect.
	ValidateHandshake func(response any) error
	// Compress makes requests of more than 100 bytes go by zlib where that makes them shorter, as
	// Pyro5 with COMPRESSION.  Replies are understood either way.
	Compress bool
	// MaxMessageBytes bounds a reply, annotations included, compressed or not.  Zero means 1 GiB,
	// as in Pyro5.  A larger one is an error of its call alone, whose method has run.
	MaxMessageBytes int
	// MaxConns bounds the connections in use, besides those that calls share; a call beyond it
	// waits until another has ended (a stream, until it is closed).  Zero means no bound: calls do
	// not wait for each other.
	MaxConns int
	// MaxIdle is how many idle connections are kept; zero means 8, or MaxConns if that is set.
	MaxIdle int
	// ConnectTimeout bounds how long the server may take until a connection is ready for calls:
	// dialing, TLS and handshake together.  Zero means 10 s; negative means no bound but the call's
	// context.  See also [WithConnectTimeout].
	ConnectTimeout time.Duration
	// SilenceTimeout is how long calls under way wait on a connection whose server answers neither
	// them nor PING.  Then they fail with [ErrSilent], and may have run.  Zero means a minute.
	// Python's servers do not answer PING during a call, so a call to them waits until its context
	// ends.
	SilenceTimeout time.Duration
	// Dial opens connections; nil means a net.Dialer with TCP_NODELAY and keep-alive, and for a
	// name whichever of its addresses answers first.  A Write that fails has to say how many bytes
	// it sent: after none at all the method counts as not executed.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// TLS makes the proxy connect by TLS 1.2 or later.  The server is verified as the host of the
	// URI, unless ServerName is set; over a unix socket it has to be.  Nil means plain connections.
	TLS *tls.Config
	// TLSSource, when not nil, is asked for the configuration of each connection in place of TLS
	// (Config of a [certs.Files]); nil from it means a plain connection.  What it returns is not
	// changed.
	TLSSource func() *tls.Config
	// TLSCommonName accepts a certificate without DNS names whose common name is the host, as
	// Python does.
	TLSCommonName bool
	// AwaitOneway lets Call wait for methods that the server marks as oneway, as it does for
	// others: such a call has run when Call returns, and calls made one after the other run in that
	// order, which Python's servers do not promise otherwise.
	AwaitOneway bool
	// Protocol is the version of Pyro's protocol: 502 is Pyro5's, 48 is Pyro4's.  Zero means 502,
	// or 48 with a server that answers in it.
	Protocol int
	// HMACKey signs messages of protocol 48, which is what it makes the proxy speak, and checks the
	// signatures of replies: Pyro4's _pyroHmacKey.
	HMACKey []byte
	// Daemon is one whose objects become proxies of them when they are arguments of Call, such as
	// callbacks.  Nil means that of the method, if the call's context is one of a served call.
	// Generated proxies take a [python.ProxyState].
	Daemon *Daemon
	// Plain speaks plain Pyro with every server: one call at a time on a connection.  Otherwise
	// many calls share one connection with servers that take that, which those of this project do
	// with msgpack.
	Plain bool
	// IsolateCalls keeps calls from sharing a session instance, for programs that call on behalf
	// of many users.  It implies Plain.  A connection is closed after one call, or at the end of
	// the call's stream, unless the server declares that the object has no session instances.
	// Servers of this project declare that; stock Pyro servers cannot.
	IsolateCalls bool
	// ConnectAnnotations go into the handshake of each connection.
	ConnectAnnotations Annotations
	// Observer is told of calls and connections.  Items of streams, pings and reading the metadata
	// are no calls.  Nil costs nothing.
	Observer Observer
	// Intercept, when not nil, is asked to make each call, for what concerns all of them (package
	// tracing makes spans).  It calls run once, with ctx or a context that is made of it, and
	// returns the error of run.  Items of streams, pings and reading the metadata are no calls.
	Intercept func(ctx context.Context, to python.URI, method string, run func(ctx context.Context) error) error
	// PollTime is how long a caller polls the socket for its reply before it sleeps, on Linux,
	// without TLS, and while it is the only one on a shared connection. That spares it being woken,
	// which takes up to 40 µs on a virtual machine, and takes a part of a processor meanwhile. A
	// few calls in a row may poll for four times as long, so that one delay does not end polling.
	// Zero means not at all; 50 µs is a good choice.
	PollTime time.Duration
}

// The defaults of [ProxyOptions].
const (
	defaultMaxReplyBytes  = 1 << 30
	defaultMaxIdle        = 8
	defaultHandshake      = "hello"
	defaultConnectTimeout = 10 * time.Second
	defaultSilenceTimeout = time.Minute
)

// Proxy calls one remote object.  It connects when first used, keeps idle connections, and connects
// anew after a failure.  Its methods are safe for concurrent use; concurrent calls run in parallel,
// on one connection if the server takes that, else on connections of their own.
//
// An error is a *[TransportError] if there was no answer, a *[python.Exception] if the server
// answered with an exception, a *[LocalError] if the request could not be sent (an unknown method
// is an AttributeError, as in Pyro5) or its result not be stored in out, and [ErrClosed] after
// Close.
//
// Nothing is sent twice.  An idle connection that the server has closed meanwhile is replaced
// before the call is written, so that a restart of the server between two calls goes unnoticed.
// (Read-only calls that follow each other within 50 µs do without that check.)  A connection that
// was idle for 30 s is asked with PING first, as a firewall may have forgotten it.
//
// When a server of this project answers neither calls nor PING on a shared connection for half a
// second, or a third of SilenceTimeout if that is less, new calls use another connection.  Calls
// under way go on waiting until their contexts end, but no longer than SilenceTimeout.  Python's
// servers do not answer PING during a call, so that a lost call ends with its context alone.
type Proxy struct {
	uri       python.URI
	opts      ProxyOptions
	mux       atomic.Pointer[muxConn]                 // where calls go; nil if there is none, or the server takes one call at a time
	silent    atomic.Int32                            // connections that do not answer, and were left for others
	plain     atomic.Bool                             // the server takes one call at a time
	first     chan struct{}                           // a lock: one caller connects first and finds out what the server takes
	unheard   atomic.Pointer[error]                   // of the last such connect that the server did not answer
	known     atomic.Pointer[members]                 // of the connection made last
	bound     atomic.Pointer[python.URI]              // in place of uri; nil before Bind
	visitor   *Visitor                                // whose calls it passes on; mostly nil
	given     *givenConn                              // the only connection; nil if the proxy makes its own
	observers atomic.Pointer[map[string]CallObserver] // by method; replaced as a whole

	pool      // of connections that calls take in turns
	connector // makes connections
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
	setDefault(&opts.MaxIdle, max(opts.MaxConns, 0))
	setDefault(&opts.MaxIdle, defaultMaxIdle)
	if opts.ConnectTimeout == 0 {
		opts.ConnectTimeout = defaultConnectTimeout
	}
	setDefault(&opts.SilenceTimeout, defaultSilenceTimeout)
	if opts.Handshake == nil {
		opts.Handshake = defaultHandshake
	}
	opts.Plain = opts.Plain || opts.IsolateCalls
	p.uri, p.opts = uri, opts
	p.first = make(chan struct{}, 1)
	p.connector.proxy = p
	p.pool.uri, p.maxIdle, p.open = &p.uri, opts.MaxIdle, make(map[io.Closer]struct{})
	p.plain.Store(opts.Plain || opts.Serializer != "" && opts.Serializer != "msgpack" || opts.version() == wire.Version48)
	if opts.MaxConns > 0 {
		p.slots, p.done = make(chan struct{}, opts.MaxConns), make(chan struct{})
	}
}

// URI returns the address the proxy was made with, or that [Proxy.Bind] has found.  Proxies with
// equal ones are of the same object.
func (p *Proxy) URI() python.URI {
	if bound := p.bound.Load(); bound != nil {
		return *bound
	}
	return p.uri
}

// MarshalPython implements [python.Marshaler]: a proxy is sent with what it knows, but without a
// connection.
func (p *Proxy) MarshalPython() (any, error) { return p.state(), nil }

func (p *Proxy) state() python.ProxyState {
	s := python.ProxyState{URI: p.URI(), Handshake: p.opts.Handshake, Serializer: p.opts.Serializer}
	if m := p.known.Load(); m != nil {
		s.Oneway, s.Methods, s.Attrs = m.Oneway, m.Methods, m.Attrs
	}
	return s
}

// Call implements [Caller].  ctx ends the wait for the reply, and a connection that is the call's
// own with it; the method may still run.  If the method returns a stream, out has to be a
// **[Stream], *[Stream] or *any.
func (p *Proxy) Call(ctx context.Context, method string, out any, args ...any) error {
	v := newCall(method, out, args)
	defer v.Free()
	return p.Invoke(ctx, v)
}

// CallOneway sends a call and does not wait: nil says that it was written, or is about to be on a
// connection that calls share, no more.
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
	err = p.with(ctx, false, func(c conn) error {
		meta = c.offers().copied()
		return nil
	})
	return meta, err
}

// Ping connects if need be and sends Pyro's PING message.
func (p *Proxy) Ping(ctx context.Context) error {
	return p.with(ctx, false, func(c conn) error { return c.ping(ctx) })
}

// Close implements [Caller].
func (p *Proxy) Close() error {
	p.mu.Lock()
	open, idle := p.open, p.idle
	if !p.closed && p.done != nil {
		close(p.done)
	}
	p.closed, p.idle, p.open = true, nil, nil
	p.mu.Unlock()
	for _, c := range idle {
		c.confirmKept()
	}
	for c := range open { // without the lock: TLS says goodbye, for which the peer may take its time
		c.Close() // of a socket that is given up: its error says nothing
	}
	return nil
}

var _ Invoker = (*Proxy)(nil)

// Invoke implements [Invoker].
func (p *Proxy) Invoke(ctx context.Context, v *Invocation) error {
	if p.opts.Intercept != nil {
		return p.opts.Intercept(ctx, p.URI(), v.method, func(ctx context.Context) error { return p.observed(ctx, v) })
	}
	return p.observed(ctx, v)
}

// observed makes a call and tells the observer, if there is one.
func (p *Proxy) observed(ctx context.Context, v *Invocation) error {
	if p.opts.Observer == nil {
		return p.send(ctx, v)
	}
	start := time.Now()
	v.sent, v.received = 0, 0
	err := p.send(ctx, v)
	p.observer(v.method).ObserveCall(Observation{Took: time.Since(start), Outcome: OutcomeOf(err), Sent: v.sent, Received: v.received})
	return err
}

// send makes a call and stores the result of one by name.
func (p *Proxy) send(ctx context.Context, v *Invocation) error {
	blob, err := v.blob()
	if err != nil {
		return err
	}
	err = p.with(ctx, blob != nil, func(c conn) error {
		if limit := c.offers().timeout(ctx, v.method); limit > 0 {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			return c.roundTrip(ctx, v)
		}
		return c.roundTrip(ctx, v)
	})
	if err != nil || !v.named {
		return err
	}
	return v.store(ctx)
}

// conn is a connection for calls. There are two kinds: calls share a [muxConn], and take a
// [clientConn] in turns, as plain Pyro does.
type conn interface {
	// roundTrip makes a call, whose result is in v.Result then.
	roundTrip(ctx context.Context, v *Invocation) error
	ping(ctx context.Context) error
	offers() *members

	// release gives the connection back after err. It reports whether to try again with another
	// connection: this one had ended before, and nothing was sent on it.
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
		err = f(c)
		again := c.release(ctx, err)
		switch {
		case err == errFull:
			alone = true
		case !again:
			return err
		}
	}
}

// conn returns a connection until its release.
func (p *Proxy) conn(ctx context.Context, alone bool) (conn, error) {
	if !alone {
		if m, err := p.muxed(ctx); m != nil || err != nil {
			return m, err
		}
	}
	return p.take(ctx)
}

// take returns a connection for the caller alone, an idle one or a new one, until release.
func (p *Proxy) take(ctx context.Context) (conn, error) {
	if err := p.takeSlot(ctx); err != nil {
		return nil, err
	}
	c, err := p.idleConn(ctx)
	if c == nil && err == nil {
		c, err = p.connect(ctx)
	}
	if err != nil {
		p.freeSlot()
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
	before := p.unheard.Load()
	select {
	case p.first <- struct{}{}:
		defer func() { <-p.first }()
	case <-ctx.Done():
		return nil, &TransportError{Endpoint: p.uri.String(), Op: opConnect, Err: contextError(ctx)}
	}
	if m := p.mux.Load(); m != nil || p.plain.Load() {
		return m, nil
	}
	alike := ctx.Value(connectTimeoutKey{}) == nil // it is as patient as the other callers
	if unheard := p.unheard.Load(); unheard != before && alike {
		return nil, *unheard // or else each caller would wait for all before it to fail
	}
	if err := p.takeSlot(ctx); err != nil {
		return nil, err
	}
	c, err := p.connect(ctx)
	if err != nil {
		if alike && errors.Is(err, errConnectTimeout) || errors.Is(err, ErrSilent) {
			p.unheard.Store(new(err))
		}
		p.freeSlot()
		return nil, err
	}
	if !c.mux {
		p.plain.Store(true)
		p.release(c)
		return nil, nil
	}
	p.freeSlot() // it does not count: it serves all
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

// daemon returns the one whose objects become proxies in calls with ctx.
func (p *Proxy) daemon(ctx context.Context) *Daemon {
	if p.opts.Daemon != nil {
		return p.opts.Daemon
	}
	if call, ok := ctx.Value(servedCallKey{}).(*servedCall); ok && call.conn != nil {
		return call.conn.d
	}
	return nil
}

// maxObserved bounds what a proxy remembers, should a program take names of methods from others.
const maxObserved = 256

// observer returns who observes calls of a method; p has an Observer.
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
	p.observers.CompareAndSwap(known, &next) // whoever loses asks again at the next call
	return o
}

func (p *Proxy) observeConn(e ConnEvent) {
	if p.opts.Observer != nil {
		p.opts.Observer.ObserveConn(e)
	}
}
