package core

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/handshake"
	"github.com/pyro-cluster/pyro-cluster/core/internal/quota"
	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/listener"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/paniclog"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

// Daemon serves objects on one listener, with a goroutine for each connection.  The calls of a
// plain connection, such as a Python client's, run in order.  Those of a multiplexed connection may
// run concurrently, as those of different connections do.  A Daemon is safe for concurrent use.
type Daemon struct {
	ln      *listener.Closing
	opts    DaemonOptions
	id      string // random; tells a health check that a new connection has reached this daemon
	clients *quota.Table
	base    python.URI   // URI of every object, without the id
	workers workerPool   // its stack mark is also used by runMarked
	unknown CallObserver // observer of calls of unknown objects; nil without an Observer

	objects         sync.Map                    // id to *object
	version         atomic.Uint64               // incremented when objects changes
	pointers        sync.Map                    // registered pointer to its id
	formats         map[uint8]python.Serializer // serializers for Pyro5, keyed by id, with autoproxying
	formats4        map[uint8]python.Serializer // serializers for Pyro4, keyed by id, with autoproxying
	stopped         chan struct{}               // closed by Close
	served          chan struct{}               // closed when Serve has returned
	draining        atomic.Bool
	refusesVisitors atomic.Bool    // see DismissVisitors
	running         sync.WaitGroup // connections and oneway calls
	watchdog        watchdog
	latest          atomic.Pointer[serverConn] // see serverConn.isAlone
	streams         streamTable
	replyCache      *replycache.Store
	losses          forwardedLosses

	handshakes  *handshake.Queue // limits concurrent TLS handshakes
	acceptFails atomic.Bool      // the latest Accept has failed

	panics     paniclog.Log
	plainHosts hostSet // see observePlain

	mu          sync.Mutex // protects what follows
	serving     bool
	closed      bool
	ending      bool          // Serve is in running.Wait, so no connection may be added
	streamGrace *time.Timer   // see drainStreamsLocked
	cutOff      *time.Timer   // deadline of a Shutdown that did not wait, or nil
	evictions   []*time.Timer // see evictQueuesBefore
	conns       map[*serverConn]struct{}
	refusing    []*serverConn           // connections beyond the limits that await their refusal, oldest first
	cancelCalls context.CancelCauseFunc // ends the contexts of the calls, but closes nothing; nil before Serve
}

// Listen listens on a TCP address ("localhost:0", ":9090") and returns a daemon for it.  For a host
// name it listens on all of the name's addresses on this machine, since clients may pick any.
func Listen(address string, opts DaemonOptions) (*Daemon, error) {
	ln, err := listener.TCP(context.Background(), address)
	if err != nil {
		return nil, fmt.Errorf("core: %w", err)
	}
	return NewDaemon(ln, opts)
}

// NewDaemon returns a daemon that accepts connections from ln.  It takes ownership of ln, even if
// it returns an error.
func NewDaemon(ln net.Listener, opts DaemonOptions) (*Daemon, error) {
	base, err := dial.Advertised(ln.Addr(), opts.Advertise)
	err = errors.Join(err, checkFormats(opts.Formats))
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	logger := opts.Logger // read before withDefaults, whose logger would discard panics
	opts = opts.withDefaults()
	if opts.TLS, err = dial.CheckServerTLS(opts.TLS, opts.TLSOptional); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	d := &Daemon{
		ln:      &listener.Closing{Listener: ln},
		opts:    opts,
		id:      rand.Text(),
		base:    base,
		panics:  paniclog.Log{Logger: logger},
		workers: workerPool{mark: newStackMark()},
		stopped: make(chan struct{}),
		served:  make(chan struct{}),
		conns:   make(map[*serverConn]struct{}),
	}
	// One processor stays free for established connections, unless it is the only one.
	d.handshakes = handshake.NewQueue(max(runtime.GOMAXPROCS(0)-1, 1))
	d.clients = quota.New(quota.Options{
		Conns: opts.MaxConnections, Calls: opts.MaxOneway, PerClient: opts.MaxConnectionsPerClient, Rate: opts.MaxRate,
		Memory: opts.MaxMemoryPerClient, Async: opts.MaxCallsPerClient, Done: d.stopped, Slowed: func() { d.observeConn(ConnSlowed) },
	})
	if d.replyCache, err = replycache.NewStore(replycache.Options{Dir: opts.Answers.Dir, MaxBytes: opts.Answers.MaxBytes}); err != nil {
		return nil, errors.Join(fmt.Errorf("core: directory for answers: %w", err), ln.Close())
	}
	d.watchdog.group = &d.running
	makeStreams(d)
	d.formats, d.formats4 = serverFormats(d.replacer(), opts.AcceptXML, opts.AcceptPickle, opts.Formats)
	serpent := python.Serpent{}.ID()
	if d.formats[serpent], err = withBytesRepr(d.formats[serpent], opts.SerpentBytesRepr); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	own, err := newObject(d.servant(), expose.Options{})
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	own.named(daemonID)
	own.methods[closeStreamMethod].closesStream = true
	d.observe(daemonID, own)
	if opts.Observer != nil {
		d.unknown = opts.Observer.Method("", "")
	}
	d.objects.Store(daemonID, own)
	return d, nil
}

// Addr is the listener's address.
func (d *Daemon) Addr() net.Addr { return d.ln.Addr() }

// Serve accepts connections until Shutdown or Close is called, ctx ends, or accepting fails.  It
// returns nil after Shutdown or Close.  When ctx ends, it closes the daemon and returns ctx's
// cause.  No goroutine of the daemon outlives Serve.  It can be called once.
func (d *Daemon) Serve(ctx context.Context) (err error) {
	d.runMarked(func() { err = d.serve(ctx) }) // serve calls the Close methods of objects
	return err
}

// runMarked runs f, which calls user code, under the daemon's [stackMark].
func (d *Daemon) runMarked(f func()) { d.workers.mark.run(f) }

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
	go func() { // ends when calls is canceled below
		defer close(watched)
		select {
		case <-calls.Done():
			d.Close()
		case <-d.stopped:
			cancel(ErrClosed)
		}
	}()
	house, leave := context.WithCancel(calls)
	d.startHousekeeping(house)
	d.running.Go(func() { d.replyCache.Run(house) })
	accepted, cancelCalls := context.WithCancelCause(calls)
	defer cancelCalls(ErrClosed)
	d.mu.Lock()
	d.cancelCalls = cancelCalls
	d.mu.Unlock()
	err := d.accept(accepted)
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
	d.replyCache.Close()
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
		d.acceptFails.Store(err != nil)
		switch {
		case err == nil:
			retry.Reset()
			d.start(ctx, nc)
		case d.ln.IsClosed():
			return nil
		case listener.IsTemporary(err):
			// Out of file descriptors: back off as net/http does.  Connections wait in the kernel.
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
	full := c.quota == nil
	if full {
		d.makeRoomToRefuse()
	}
	d.mu.Lock()
	drop := d.closed || (full && len(d.refusing) >= maxRefusing)
	if !drop {
		d.conns[c] = struct{}{}
		d.running.Add(1)
		if full {
			d.refusing = append(d.refusing, c)
		}
	}
	d.mu.Unlock()
	if full {
		d.observeConn(ConnRefused)
	}
	if drop {
		c.quota.Leave(0)
		nc.Close()
		return
	}
	go d.runMarked(func() {
		defer d.running.Done()
		defer d.forget(c, full)
		if full {
			c.refuse(ctx, errcode.ReasonFull)
		} else {
			c.serve(ctx)
		}
	})
}

// makeRoomToRefuse closes the connection that has waited longest for its refusal, if too many
// wait.  A router or a node takes a connection that is closed without a reply for a dead server, so
// clients that send nothing must not keep the others from getting a reply.
//
// With TLS the oldest connection stays.  It may be waiting for CPU time, and then no handshake would
// ever finish.
func (d *Daemon) makeRoomToRefuse() {
	d.mu.Lock()
	if len(d.refusing) < maxRefusing || d.opts.TLS != nil {
		d.mu.Unlock()
		return
	}
	oldest := d.refusing[0]
	d.refusing = slices.Delete(d.refusing, 0, 1)
	d.mu.Unlock()
	oldest.cut()
}

func (d *Daemon) forget(c *serverConn, refused bool) {
	c.Socket.Close()
	d.ended(c, refused)
}

// ended releases what a closed connection held.
func (d *Daemon) ended(c *serverConn, refused bool) {
	if c.Taken > 0 {
		c.Trim()
	}
	c.quota.Leave(c.In.Calls)
	d.streams.leave(&c.streams)
	d.latest.CompareAndSwap(c, nil)
	c.session.end(d)
	if c.cache != nil {
		c.cache.End()
	}
	if gone := d.opts.ClientGone; gone != nil && c.accepted {
		d.guard("ClientGone", func() { gone(ClientInfo{Peer: c.peer, TLS: c.tls, Principal: c.principal}) })
	}
	d.mu.Lock()
	delete(d.conns, c)
	if refused {
		d.refusing = slices.DeleteFunc(d.refusing, func(other *serverConn) bool { return other == c })
	}
	last := d.draining.Load() && !d.serving && len(d.conns) == 0
	d.mu.Unlock()
	if last { // without Serve, the last connection finishes the shutdown
		d.Close()
	}
}

// Shutdown shuts the daemon down gracefully.  It stops accepting, lets calls in flight finish, and
// closes each connection once it has been idle for DrainTimeout.  Further calls are rejected as not
// executed, with a ConnectionClosedError that makes clients fail over.  A stock client that has
// connected but not yet called may make one call, and the oneway calls of other clients still run.
// Item streams go on for up to StreamLinger, while their clients ask for an item every 5 s.
// If ctx ends first, Shutdown closes everything and returns ctx's cause.  After a deadline, a daemon
// that forwards calls takes up to twice DrainTimeout more, to tell in the error how many it has cut off.
//
// A method or hook of the daemon may call Shutdown too.  Shutdown then returns at once, since it
// would otherwise wait for its own caller.  The method's reply is sent, and Serve returns when all
// calls have ended or were cut off at ctx's deadline.  Close what the calls use after Serve has
// returned.  A method must not wait for another goroutine that calls Shutdown.
func (d *Daemon) Shutdown(ctx context.Context) error {
	d.draining.Store(true)
	err := d.ln.Close()
	if deadline, ok := ctx.Deadline(); ok {
		d.evictQueuesBefore(deadline)
	}
	d.mu.Lock()
	d.drainStreamsLocked(ctx)
	for c := range d.conns {
		c.beginDrainLocked()
	}
	ended := d.served
	if !d.serving { // the last connection of ServeConn closes the daemon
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
		if d.opts.Forward != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			err = errors.Join(err, d.cutOffForwarded(ended))
		}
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

// Close stops the daemon at once: it closes all connections and cancels the contexts of running
// methods.  It does not wait for the methods; Serve does.
func (d *Daemon) Close() error {
	err := d.ln.Close()
	conns, serving := d.stop()
	for _, c := range conns {
		c.cut()
	}
	if !serving { // otherwise Serve cleans up when it returns
		d.streams.close()
		d.retireAll()
		d.replyCache.Close()
	}
	return err
}

// stop marks the daemon closed.  It returns the open connections, and whether Serve was called.
func (d *Daemon) stop() (conns []*serverConn, serving bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, d.serving
	}
	d.closed = true
	if d.streamGrace != nil {
		d.streamGrace.Stop()
	}
	for _, eviction := range d.evictions {
		eviction.Stop()
	}
	close(d.stopped)
	d.workers.close()
	return slices.Collect(maps.Keys(d.conns)), d.serving
}
