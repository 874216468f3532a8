package core

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/answers"
	"github.com/pyro-cluster/pyro-cluster/core/internal/connect"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/share"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/listener"
)

// DaemonOptions set up a [Daemon]; the zero value is useful.
type DaemonOptions struct {
	// Advertise is the host:port in the URIs that the daemon hands out; a host alone keeps the
	// listener's port.  Empty means the listener's own address, which must then not be an
	// unspecified one (0.0.0.0 means nothing to others).
	Advertise string
	// MaxMessageBytes bounds a request, annotations included, compressed or not.  Zero means 64
	// MiB.  The client of a larger one gets a [python.MessageTooLargeError] with both sizes, and
	// the method does not run.
	MaxMessageBytes int
	// MaxConnections refuses further clients with Pyro's "no free workers, increase server
	// threadpool size".  Zero means 10,000.  Beyond it there is room for an eighth more, for
	// clients that have fewer connections than the average.  So one client cannot lock out the
	// others.
	MaxConnections int
	// MaxConnectionsPerClient refuses further connections of one client in the same way.  A client
	// is its principal if ValidateHandshake told one, or else the common name of its certificate,
	// or else its host (of an IPv6 address the first 64 bits).  Zero means as many as
	// MaxConnections.
	MaxConnectionsPerClient int
	// MaxRate is how many calls a second a client may make.  What it sends beyond that is read
	// later.  Zero means any number.  With or without it, a daemon that has more to do than it can
	// serves all clients alike, however many connections each of them has.
	MaxRate int
	// MaxMemoryPerClient is how many bytes the large requests of a client (32 KiB and more) may
	// take together, from when they are read until their methods end.  Further ones are read later.
	// Zero means 512 MiB.  One request alone may always have MaxMessageBytes.
	MaxMemoryPerClient int
	// MaxCallsPerClient is how many calls of a client may run at once on connections that calls
	// share, as those of Go programs do.  Further ones wait.  Zero means 16,384.
	MaxCallsPerClient int
	// Compress makes replies of more than 100 bytes go by zlib where that makes them shorter, as
	// Pyro5 with COMPRESSION.  Requests are understood either way.
	Compress bool
	// MaxOneway bounds the oneway calls that run at once; beyond it the connection waits.  Zero
	// means 1,000.  As with MaxConnections, there is some room more for clients that have few.
	MaxOneway int
	// HandshakeTimeout is how long a new client may take until it is accepted: TLS, its CONNECT
	// message and ValidateHandshake.  Zero means 10 s.
	HandshakeTimeout time.Duration
	// IdleTimeout closes a connection that sends nothing for this time.  Zero means never, as in
	// Pyro5.
	IdleTimeout time.Duration
	// DrainTimeout is how long Shutdown leaves idle connections open, so that requests already on
	// their way are answered rather than cut off.  Zero means 250 ms.
	DrainTimeout time.Duration
	// ValidateHandshake sees what the client sent; the value it returns goes back to the client,
	// its error refuses the client with that text.  ctx has a [CallInfo] and ends with
	// HandshakeTimeout.  Package core/auth has validators.  Nil answers "hello".
	ValidateHandshake func(ctx context.Context, handshake any) (any, error)
	// Forward is asked when a client wants to call an object that is not registered here, and
	// returns who passes its calls on to another server (package failover has a Router).  Its error
	// refuses the client.  Nil refuses them as Pyro5 does, with "unknown object".
	Forward func(ctx context.Context, v *Visitor) (Forwarder, error)
	// ClientGone is told of the end of a connection whose handshake had succeeded; its streams and
	// session have ended by then.
	ClientGone func(c ClientInfo)
	// ReplyAnnotations returns annotations for each reply; those that the method sets come first.
	ReplyAnnotations func(ctx context.Context) Annotations
	// CallFailed is told of each error of a method, also of those whose caller does not wait.
	CallFailed func(ctx context.Context, err error)
	// Housekeeping is called every HousekeepingInterval while the daemon is served; zero means 2 s,
	// as in Pyro5.
	Housekeeping         func(ctx context.Context)
	HousekeepingInterval time.Duration
	// TLS makes clients connect by TLS 1.2 or later.  It needs a certificate; ClientAuth and
	// ClientCAs ask clients for theirs. Server of a certs.Files follows files that change.  Nil
	// means plain connections.
	TLS *tls.Config
	// TLSOptional also takes clients without TLS, which then need no certificate: for the time in
	// which clients change over one by one.  The log names the host of each, once, and Observer
	// hears of their connections ([ConnPlainOpened]).
	TLSOptional bool
	// Methods and attributes that are iterators (iter.Seq, iter.Seq2) are item streams for callers
	// (Pyro5 docs, "Item streaming"). An iterator runs only while an item is asked for; it stops,
	// and the context of its method ends, when the client closes the stream or is gone.
	//
	// StreamLifetime is the age at which item streams end.  Zero means never, as in Pyro5.
	StreamLifetime time.Duration
	// StreamLinger is how long an item stream outlives the connection that used it last: a client
	// that connects again may go on with it. Zero means 30 s, as in Pyro5; negative means not at
	// all.
	StreamLinger time.Duration
	// MaxStreams bounds the item streams; beyond it methods that return an iterator fail.  Zero
	// means 10,000.
	MaxStreams int
	// NoStreams gives callers of methods that return an iterator an error.
	NoStreams bool
	// NoPyro4 refuses clients of Pyro4, which speak protocol 48, as Pyro5's daemons do.  Otherwise
	// they are served like those of Pyro5.
	NoPyro4 bool
	// HMACKey is the key that messages of protocol 48 have to be signed with, Pyro4's _pyroHmacKey.
	// It keeps nobody out who speaks protocol 502, which has no such thing: TLS and
	// ValidateHandshake are for all.  Nil means that they must not be signed.
	HMACKey []byte
	// Answers say where the answers of methods with the contract [expose.Once] are kept.
	Answers AnswerOptions
	// Formats are further serializers that clients may use, with protocol 502.  Their ids and names
	// must differ from each other, and from those of package python.
	Formats []python.Serializer
	// AcceptXML lets clients use the serializer "xml", which only programs of this project know.
	AcceptXML bool
	// AcceptPickle lets programs with Pyro4 use the serializers "pickle", "dill" and "cloudpickle"
	// for plain data, URIs and proxies.  Nothing of a message is run, and one with an object of
	// another class is refused with the name of that.  See docs/pyro4.md.
	AcceptPickle bool
	// SerpentBytesRepr makes bytes in serpent replies arrive in Python as bytes, not as a base64
	// dict.  The environment variable PYRO_SERPENT_BYTES_REPR turns it on too, as in Pyro5.
	SerpentBytesRepr bool
	// Logger gets errors that no caller sees; nil discards them.
	Logger *slog.Logger
	// Observer is told of calls and connections; nil costs nothing.
	Observer Observer
	// PollTime is how long the daemon polls a socket for the next request of a busy client before
	// it sleeps, on Linux and without TLS. That spares it being woken, which takes up to 40 µs on a
	// virtual machine, and takes a part of a processor meanwhile. At most half of the processors
	// poll at a time. A few waits in a row may be polled for four times as long, so that one delay
	// does not end polling. Zero means not at all; 50 µs is a good choice.
	PollTime time.Duration
}

// The defaults of [DaemonOptions].
const (
	defaultMaxRequestBytes  = 64 << 20
	defaultMaxConnections   = 10_000
	defaultMaxOneway        = 1_000
	defaultMaxMemory        = 512 << 20
	defaultMaxCalls         = 16 * maxCallsConn
	defaultHandshakeTimeout = 10 * time.Second
	defaultDrainTimeout     = 250 * time.Millisecond
	defaultHousekeeping     = 2 * time.Second
	defaultStreamLinger     = 30 * time.Second
	defaultMaxStreams       = 10_000
)

const (
	// messageTimeout is for each step of a message that a client began to send, or of a reply that
	// it does not take.
	messageTimeout = 30 * time.Second
	// maxConnectBytes bounds CONNECT, which comes from clients that nobody has approved of yet.
	maxConnectBytes = 1 << 20
	// maxRefusing is how many clients beyond MaxConnections are told so at once; others are just
	// hung up on.
	maxRefusing = 64
	// daemonID is the id of the object that every daemon has.
	daemonID = "Pyro.Daemon"
)

func (o DaemonOptions) withDefaults() DaemonOptions {
	setDefault(&o.MaxMessageBytes, defaultMaxRequestBytes)
	setDefault(&o.MaxConnections, defaultMaxConnections)
	setDefault(&o.MaxOneway, defaultMaxOneway)
	setDefault(&o.MaxMemoryPerClient, defaultMaxMemory)
	setDefault(&o.MaxCallsPerClient, defaultMaxCalls)
	setDefault(&o.MaxStreams, defaultMaxStreams)
	if o.StreamLinger == 0 {
		o.StreamLinger = defaultStreamLinger
	}
	setDefault(&o.HandshakeTimeout, defaultHandshakeTimeout)
	setDefault(&o.DrainTimeout, defaultDrainTimeout)
	setDefault(&o.HousekeepingInterval, defaultHousekeeping)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

func setDefault[T int | time.Duration](v *T, def T) {
	if *v <= 0 {
		*v = def
	}
}

// Daemon serves objects on one listener.  Every connection has a goroutine of its own.  The calls
// of a Python client's connection run in order, those of a client that makes many calls at once
// concurrently, as those of different connections do.  All methods are safe for concurrent use.
type Daemon struct {
	ln      *listener.Closing
	opts    DaemonOptions
	clients *share.Table
	base    python.URI   // of every object, but for its id
	workers workerPool   // its mark is around all functions of the program that the daemon runs
	unknown CallObserver // of calls of objects that are not here; nil without an Observer

	objects  sync.Map                    // id to *object
	version  atomic.Uint64               // of objects, changes with each change
	pointers sync.Map                    // what was registered to its id
	formats  map[uint8]python.Serializer // by id; they make proxies of objects
	formats4 map[uint8]python.Serializer // the same for Pyro4
	stopped  chan struct{}               // closed by Close
	served   chan struct{}               // closed when Serve has returned
	draining atomic.Bool
	running  sync.WaitGroup // connections and oneway calls
	watchdog watchdog
	latest   atomic.Pointer[serverConn] // that has made aloneCalls
	streams  streamTable
	answers  *answers.Store

	plainHosts connect.PlainHosts // see observePlain

	mu       sync.Mutex // protects what follows
	serving  bool
	closed   bool
	ending   bool        // Serve waits for running
	cutOff   *time.Timer // of a Shutdown that did not wait; nil without one
	conns    map[*serverConn]struct{}
	refusing int
}

// Listen announces on a TCP address ("localhost:0", ":9090") and returns a daemon for it.  A name
// is announced at each address that it has on this machine, since clients may take any of them.
func Listen(address string, opts DaemonOptions) (*Daemon, error) {
	ln, err := listener.TCP(context.Background(), address)
	if err != nil {
		return nil, fmt.Errorf("core: %w", err)
	}
	return NewDaemon(ln, opts)
}

// NewDaemon returns a daemon that will accept from ln, which it owns from now on, also when it
// returns an error.
func NewDaemon(ln net.Listener, opts DaemonOptions) (*Daemon, error) {
	base, err := dial.Advertised(ln.Addr(), opts.Advertise)
	if err = errors.Join(err, connect.CheckFormats(opts.Formats)); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	opts = opts.withDefaults()
	if opts.TLS, err = dial.CheckServerTLS(opts.TLS, opts.TLSOptional); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	d := &Daemon{
		ln:      &listener.Closing{Listener: ln},
		opts:    opts,
		base:    base,
		workers: workerPool{mark: newStackMark()},
		stopped: make(chan struct{}),
		served:  make(chan struct{}),
		conns:   make(map[*serverConn]struct{}),
	}
	d.clients = share.New(share.Options{
		Conns: opts.MaxConnections, Calls: opts.MaxOneway, PerClient: opts.MaxConnectionsPerClient, Rate: opts.MaxRate,
		Memory: opts.MaxMemoryPerClient, Beside: opts.MaxCallsPerClient, Done: d.stopped, Slowed: func() { d.observeConn(ConnSlowed) },
	})
	if d.answers, err = answers.NewStore(answers.Options{Dir: opts.Answers.Dir, MaxBytes: opts.Answers.MaxBytes}); err != nil {
		return nil, errors.Join(fmt.Errorf("core: directory for answers: %w", err), ln.Close())
	}
	d.watchdog.group = &d.running
	makeStreams(d)
	d.formats, d.formats4 = connect.Formats(d.replacer(), opts.AcceptXML, opts.AcceptPickle, opts.Formats)
	serpent := python.Serpent{}.ID()
	if d.formats[serpent], err = connect.WithBytesRepr(d.formats[serpent], opts.SerpentBytesRepr); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	own, err := newObject(d.servant(), expose.Options{})
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	own.named(daemonID)
	d.observe(daemonID, own)
	if opts.Observer != nil {
		d.unknown = opts.Observer.Method("", "")
	}
	d.objects.Store(daemonID, own)
	return d, nil
}

// Register makes obj callable under id; an empty id means a new one, "obj_" and 32 hexadecimal
// digits.  obj is any Go value, described by opts, an [expose.Servant], or an [expose.Factory] of
// such.  An id that is taken, or reserved ("Pyro.Daemon"), is a DaemonError; with Force one that is
// taken is not.
func (d *Daemon) Register(id string, obj any, opts expose.Options) (python.URI, error) {
	if id == "" {
		var random [16]byte
		rand.Read(random[:])
		id = "obj_" + hex.EncodeToString(random[:])
	}
	if strings.ContainsFunc(id, func(r rune) bool { return r == '@' || unicode.IsSpace(r) }) {
		return python.URI{}, python.DaemonError.New("object id %q cannot be part of a uri", id)
	}
	o, err := newObject(obj, opts)
	if err != nil {
		return python.URI{}, err
	}
	o.named(id)
	d.observe(id, o)
	o.pointer = identity(obj)
	switch {
	case opts.Force && id != daemonID:
		if old, replaced := d.objects.Swap(id, o); replaced {
			d.retire(id, old.(*object))
		}
	default:
		if _, taken := d.objects.LoadOrStore(id, o); taken {
			return python.URI{}, python.DaemonError.New("an object or class is already registered with that id")
		}
	}
	if o.pointer != nil {
		d.pointers.LoadOrStore(o.pointer, id)
	}
	if o.idle != nil {
		o.idle.start(opts.IdleTimeout, func() { d.reap(id, o) })
	}
	d.version.Add(1)
	return d.URI(id), nil
}

// Unregister ends the service of id.  Calls under way finish.  An unknown id is no error;
// "Pyro.Daemon" stays.
func (d *Daemon) Unregister(id string) {
	if id == daemonID {
		return
	}
	if o, ok := d.objects.LoadAndDelete(id); ok {
		d.retire(id, o.(*object))
	}
	d.version.Add(1)
}

// retireAll is for a daemon that serves no more.
func (d *Daemon) retireAll() {
	for id, o := range d.objects.Range {
		d.retire(id.(string), o.(*object))
	}
}

// retire is for what is not registered under that id any more.
func (d *Daemon) retire(id string, o *object) {
	if o.idle != nil {
		o.idle.stop()
	}
	if o.pointer != nil && d.pointers.CompareAndDelete(o.pointer, id) {
		for other, v := range d.objects.Range { // it may have another id, too
			if v.(*object).pointer == o.pointer {
				d.pointers.LoadOrStore(o.pointer, other)
			}
		}
	}
	if o.instances != nil {
		o.instances.single.close(d.dispose)
	}
}

// reap unregisters an idle object.
func (d *Daemon) reap(id string, o *object) {
	if !d.objects.CompareAndDelete(id, o) {
		return
	}
	d.retire(id, o)
	d.version.Add(1)
	if o.onIdle != nil {
		d.guard("OnIdle", func() { o.onIdle(id) })
	}
}

// object returns what is registered under id, or nil.
func (d *Daemon) object(id string) *object {
	o, ok := d.objects.Load(id)
	if !ok {
		return nil
	}
	return o.(*object)
}

// URI returns the address of an object id on this daemon.
func (d *Daemon) URI(id string) python.URI {
	u := d.base
	u.Object = id
	return u
}

// Addr is the listener's address.
func (d *Daemon) Addr() net.Addr { return d.ln.Addr() }

// Serve accepts connections until ctx ends (then it shuts down as Close does and returns ctx's
// cause), Shutdown or Close is called (nil), or accepting fails.  When it returns no goroutine of
// the daemon is left.  It can be called once.
func (d *Daemon) Serve(ctx context.Context) (err error) {
	d.inside(func() { err = d.serve(ctx) }) // which closes objects in the end
	return err
}

// inside runs f, which runs functions of the program.
func (d *Daemon) inside(f func()) { d.workers.mark.run(f) }

func (d *Daemon) serve(ctx context.Context) error {
	d.mu.Lock()
	again := d.serving
	d.serving = true
	d.mu.Unlock()
	if again {
		return errors.New("core: daemon is served already")
	}
	defer close(d.served)
	calls, cancel := context.WithCancelCause(ctx)
	defer cancel(ErrClosed)
	watched := make(chan struct{})
	go func() { // ends with calls, which ends below
		defer close(watched)
		select {
		case <-calls.Done():
			d.Close()
		case <-d.stopped:
			cancel(ErrClosed)
		}
	}()
	house, leave := context.WithCancel(calls)
	d.keepHouse(house)
	d.running.Go(func() { d.answers.Run(house) })
	err := d.accept(calls)
	leave()
	if err != nil {
		d.Close()
	}
	d.mu.Lock()
	d.ending = true
	d.mu.Unlock()
	d.running.Wait()
	d.clients.Close()
	d.streams.close()
	d.retireAll()
	d.answers.Close()
	cancel(ErrClosed)
	<-watched
	d.mu.Lock()
	if d.cutOff != nil {
		d.cutOff.Stop()
	}
	d.mu.Unlock()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// accept starts a goroutine for each connection until the listener is closed, which is no error.
func (d *Daemon) accept(ctx context.Context) error {
	retry := backoff.New(5*time.Millisecond, time.Second)
	for {
		nc, err := d.ln.Accept()
		switch {
		case err == nil:
			retry.Reset()
			d.start(ctx, nc)
		case d.ln.IsClosed():
			return nil
		case listener.IsTemporary(err):
			// As net/http: no more descriptors for now; connections wait in the kernel.
			delay := retry.Next()
			d.opts.Logger.LogAttrs(ctx, slog.LevelWarn, "accept", slog.Any("error", err), slog.Duration("again_in", delay))
			if !d.pause(delay) {
				return nil
			}
		default:
			return fmt.Errorf("core: accept: %w", err)
		}
	}
}

// pause waits; false means that the daemon was closed meanwhile.
func (d *Daemon) pause(delay time.Duration) bool {
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-d.stopped:
		return false
	}
}

// start serves a connection, or refuses it.
func (d *Daemon) start(ctx context.Context, nc net.Conn) {
	c := newServerConn(d, nc)
	full := c.share == nil
	d.mu.Lock()
	drop := d.closed || full && d.refusing >= maxRefusing
	if !drop {
		d.conns[c] = struct{}{}
		d.running.Add(1)
		if full {
			d.refusing++
		}
	}
	d.mu.Unlock()
	if full {
		d.observeConn(ConnRefused)
	}
	if drop {
		c.share.Leave(0)
		nc.Close()
		return
	}
	go d.inside(func() {
		defer d.running.Done()
		defer d.forget(c, full)
		if full {
			c.refuse(ctx, connect.ReasonFull)
		} else {
			c.serve(ctx)
		}
	})
}

func (d *Daemon) forget(c *serverConn, refused bool) {
	c.Socket.Close()
	d.ended(c, refused)
}

// ended is called when a connection serves no calls any more.
func (d *Daemon) ended(c *serverConn, refused bool) {
	if c.Taken > 0 {
		c.Trim()
	}
	c.share.Leave(c.In.Calls)
	d.streams.leave(&c.streams)
	d.latest.CompareAndSwap(c, nil)
	c.session.end(d)
	if c.kept != nil {
		c.kept.End()
	}
	if gone := d.opts.ClientGone; gone != nil && c.welcome {
		d.guard("ClientGone", func() { gone(ClientInfo{Peer: c.peer, TLS: c.tls, Principal: c.principal}) })
	}
	d.mu.Lock()
	delete(d.conns, c)
	if refused {
		d.refusing--
	}
	last := d.draining.Load() && !d.serving && len(d.conns) == 0
	d.mu.Unlock()
	if last { // or else Serve sees to it
		d.Close()
	}
}

// Shutdown stops accepting, lets the calls under way finish, answers further ones as not executed
// (a ConnectionClosedError, upon which clients go elsewhere) and closes all connections, each when
// it has been silent for DrainTimeout.  A stock client that has connected but not called yet may
// make one call.  Shutdown returns ctx's cause if that ends first; then everything is cut off.
//
// A method or hook that the daemon runs can shut it down as well. There Shutdown returns at once,
// as it would wait for its own caller: the method's reply is sent, and Serve returns when all calls
// have ended, or been cut off at ctx's deadline. What the calls use is to be closed after Serve.
// A method must not wait for another goroutine that calls Shutdown.
func (d *Daemon) Shutdown(ctx context.Context) error {
	d.draining.Store(true)
	err := d.ln.Close()
	// Connections that wait for a request see a deadline; those that are busy look at d.draining
	// before they wait.
	d.mu.Lock()
	for c := range d.conns {
		c.raw.SetReadDeadline(time.Now().Add(d.opts.DrainTimeout))
		if c.tell.Load() != nil {
			d.running.Go(c.announceDrain) // c is still a part of it
		}
	}
	ended := d.served
	if !d.serving { // it has connections of ServeConn, of which the last one closes it, or none
		ended = d.stopped
	}
	idle := !d.serving && len(d.conns) == 0
	d.mu.Unlock()
	if idle {
		return errors.Join(err, d.Close())
	}
	if ctx.Err() == nil && d.workers.mark.isOnStack() {
		if deadline, ok := ctx.Deadline(); ok {
			d.closeAt(deadline)
		}
		return err
	}
	select {
	case <-ended:
		return errors.Join(err, d.Close())
	case <-ctx.Done():
		return errors.Join(context.Cause(ctx), err, d.Close())
	}
}

// closeAt closes the daemon unless it has stopped by then.
func (d *Daemon) closeAt(deadline time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cutOff != nil {
		d.cutOff.Stop()
	}
	d.cutOff = time.AfterFunc(time.Until(deadline), func() { d.Close() })
}

// Client is one client's use of a [Daemon].  [DaemonOptions].MaxConnectionsPerClient says which
// connections count as one client.
type Client struct {
	Name        string // principal, or common name of the certificate; empty if there is neither
	Host        string // address of a client without a name; empty for a Unix socket
	Connections int    // open connections
	Calls       uint64 // calls served since the client last had no connection
}

// Clients returns the connected clients, in no order.
func (d *Daemon) Clients() []Client {
	usage := d.clients.Clients()
	clients := make([]Client, len(usage))
	for i, u := range usage {
		clients[i] = Client(u)
	}
	return clients
}

// Close stops at once: connections are cut, the contexts of running methods end.  It does not wait
// for them, Serve does.
func (d *Daemon) Close() error {
	err := d.ln.Close()
	conns, serving := d.stop()
	for _, c := range conns {
		c.cut()
	}
	if !serving { // else Serve does when it returns
		d.streams.close()
		d.retireAll()
		d.answers.Close()
	}
	return err
}

// stop makes the daemon closed and returns the connections that it had, and whether it is served.
func (d *Daemon) stop() (conns []*serverConn, serving bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, d.serving
	}
	d.closed = true
	close(d.stopped)
	d.workers.close()
	return slices.Collect(maps.Keys(d.conns)), d.serving
}

// servant is the object "Pyro.Daemon" (Pyro5 server.py, DaemonObject).
func (d *Daemon) servant() *expose.Servant {
	stream := []expose.Param{{Name: "streamId"}}
	return &expose.Servant{Class: "DaemonObject", Methods: []expose.Method{
		{Name: "registered", Contract: expose.ReadOnly, Func: func(context.Context, []any) (any, error) {
			return d.registered(), nil
		}},
		{Name: "ping", Contract: expose.ReadOnly, Func: func(context.Context, []any) (any, error) { return nil, nil }},
		{Name: "info", Contract: expose.ReadOnly, Func: func(context.Context, []any) (any, error) {
			advertised := "None"
			if d.opts.Advertise != "" {
				advertised = d.base.Location()
			}
			return fmt.Sprintf("%s bound on %s, NAT %s, %d objects registered. Servertype: goroutine per connection",
				daemonID, d.Addr(), advertised, len(d.registered())), nil
		}},
		{Name: "get_metadata", Params: []expose.Param{{Name: "objectId"}, {Name: "details", Optional: true, Default: false}}, Contract: expose.ReadOnly, Func: func(_ context.Context, args []any) (any, error) {
			objectID, _ := args[0].(string)
			o := d.object(objectID)
			if o == nil {
				return nil, errUnknownObject()
			}
			meta := connect.Metadata(o.meta.Methods, o.meta.Oneway, o.meta.Attrs)
			if args[1] == true {
				meta = append(meta, python.Pair{Key: "details", Value: o.Details()})
			}
			return meta, nil
		}},
		{Name: answers.Method, Params: []expose.Param{{Name: "callId"}}, Contract: expose.Idempotent, Func: func(ctx context.Context, args []any) (any, error) {
			name, _ := args[0].(string)
			var noted answers.Outcome
			if call, ok := ctx.Value(servedCallKey{}).(*servedCall); ok {
				noted = call.conn.outcome // of the object that the client has asked for when it connected
			}
			a, err := d.answers.Resolve(ctx, name, noted)
			return a.Result(), err
		}},
		{Name: "get_next_stream_item", Params: stream, Func: func(ctx context.Context, args []any) (any, error) {
			id, _ := args[0].(string)
			call, ok := ctx.Value(servedCallKey{}).(*servedCall)
			if !ok {
				return nil, errStreamEnded()
			}
			return d.nextItem(call, id)
		}},
		{Name: "close_stream", Params: stream, Contract: expose.Idempotent, Func: func(_ context.Context, args []any) (any, error) {
			id, _ := args[0].(string)
			d.streams.endByID(id)
			return nil, nil
		}},
	}}
}

// registered lists the ids, the daemon's own first.
func (d *Daemon) registered() []string {
	ids := make(map[string]bool)
	for id := range d.objects.Range {
		ids[id.(string)] = true
	}
	delete(ids, daemonID)
	return append([]string{daemonID}, slices.Sorted(maps.Keys(ids))...)
}

func errUnknownObject() error { return python.DaemonError.New("unknown object") }
