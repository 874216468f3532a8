package core

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/quota"
	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// serverConn is the daemon's end of one connection.
type serverConn struct {
	*wire.Conn
	daemon           *Daemon
	raw              net.Conn // the socket beneath TLS; other goroutines use it, since the handshake may replace Socket
	peer             net.Addr
	ctx              context.Context      // parent of the calls' contexts
	tls              *tls.ConnectionState // nil without TLS
	principal        string               // see SetPrincipal
	value            any                  // see SetConnValue
	gate             servedcall.Gate      // nil allows every call
	name             callerName           // see CallerName
	session          session
	caller           waitingCaller                             // unused if multiplexed
	quota            *quota.Conn                               // the client's limits; nil if the connection was not admitted
	accepted         bool                                      // the handshake is done
	native           bool                                      // the client claims to be a program of this project
	supportsPushback bool                                      // the handshake offered pushback to the client
	backlog          *onewayBacklog                            // nil before the first oneway call; unused if multiplexed
	forwardsOneway   atomic.Bool                               // a oneway call has gone to forwarder
	called           bool                                      // the client has made a call; unused if multiplexed
	streams          streamOwner                               // owner of the streams that the client reads
	wantsMux         bool                                      // the connection is multiplexed
	failsOver        bool                                      // the client retries a refused call
	wantsKeepalive   bool                                      // the client accepts keepalive PINGs
	packs            bool                                      // both ends have agreed on packed messages
	offeredBy        string                                    // object named in CONNECT
	offered          []string                                  // methods of offeredBy, indexed by their numbers in packed messages
	cache            *replycache.Session                       // session in the reply cache, or nil
	outcome          replycache.Outcome                        // Outcome hook of the object named in CONNECT
	forwarder        Forwarder                                 // nil if the object is local
	forwards         *Visitor                                  // the client, as forwarder sees it
	undecided        *Visitor                                  // set while openForwarderLate may still open a forwarder
	namedObject      atomic.Pointer[string]                    // the object named in CONNECT, for other goroutines; nil before that
	isAdmitted       atomic.Bool                               // the handshake has succeeded, for other goroutines
	dismissed        atomic.Bool                               // set by Daemon.DismissClients to drain this connection alone
	isVisitor        atomic.Bool                               // it has asked for an object that the daemon does not have
	isSkippable      bool                                      // see servedcall.DeclareSkippable
	checksHealth     atomic.Bool                               // the client is a monitor, see Proxy.CheckHealth
	sendNotice       atomic.Pointer[func(notice []byte) error] // nil before the handshake, and unless multiplexed
}

// TakeMemory implements [wire.Memory].
func (c *serverConn) TakeMemory(n int) int { return c.quota.TakeMemory(c.ctx, n) }

// GiveMemory implements [wire.Memory].
func (c *serverConn) GiveMemory(n int) { c.quota.GiveMemory(n) }

func newServerConn(d *Daemon, nc net.Conn) *serverConn {
	w := wire.New(d.serverTLS(nc), d.opts.MaxMessageBytes)
	w.StepTimeout, w.In.PollTime = messageTimeout, d.opts.PollTime
	return &serverConn{Conn: w, daemon: d, raw: dial.BeneathTLS(nc), peer: nc.RemoteAddr(), quota: d.clients.Join(nc.RemoteAddr())}
}

// serve does the handshake, and then serves requests until the connection ends.
func (c *serverConn) serve(ctx context.Context) {
	c.ctx = ctx
	defer c.recoverBug(ctx)
	defer func() {
		if c.forwarder != nil {
			c.forwarder.Close()
		}
	}()
	c.quota.Turn(0)
	if !c.handshake(ctx) {
		if !c.checksHealth.Load() { // a knock is no failure
			c.daemon.observeConn(ConnFailed)
		}
		return
	}
	c.accepted = true
	c.isAdmitted.Store(true)
	c.In.Turn, c.Memory = c.quota.Turn, c
	c.daemon.observeConn(ConnOpened)
	defer c.daemon.observeConn(ConnClosed)
	if c.tls == nil {
		c.observePlain(ctx)
		defer c.daemon.observeConn(ConnPlainClosed)
	} else if o, ok := c.daemon.opts.Observer.(servedcall.HandshakeObserver); ok && len(c.tls.PeerCertificates) > 0 {
		closed := o.ObserveCertificate(c.tls.PeerCertificates[0])
		defer closed()
	}
	if c.wantsMux {
		s := newMuxServer(c)
		c.quota.OnWait = s.sendKeepalives
		c.sendNotice.Store(new(s.sendNotice))
		s.serve()
		return
	}
	if c.forwarder != nil && c.forwards.shared != nil {
		c.join(c.forwards)
		return
	}
	c.newDispatcher().answerAll()
}

// isAlone reports whether no other connection has called isAlone since c last did.
func (c *serverConn) isAlone() bool {
	alone := c.daemon.latest.Load() == c
	if !alone {
		c.daemon.latest.Store(c)
	}
	return alone
}

// logBad logs a read error if it is a protocol violation.
func (c *serverConn) logBad(err error) {
	if errors.Is(err, python.ProtocolError) || errors.Is(err, python.SecurityError) {
		c.daemon.opts.Logger.LogAttrs(c.ctx, slog.LevelInfo, "bad message", slog.Any("peer", c.peer), slog.Any("error", err))
	}
}

// recoverBug, when deferred, logs a panic of the daemon's own code, so that the process survives.
func (c *serverConn) recoverBug(ctx context.Context) {
	if r := recover(); r != nil {
		c.daemon.panics.RecordAs(ctx, "panic while serving a connection", slog.Any("panic", r),
			slog.Any("peer", c.peer), slog.Any("stack", traceback.Stack(2)))
	}
}

// refuses reports whether a call must be rejected because the daemon is draining.  A stock client's
// first call is still served: many connect for a single call, and would not retry.
func (c *serverConn) refuses() bool { return c.isDraining() && (c.native || c.called) }

// wait blocks until there is something to read, under the idle timeout or the drain timeout.
//
// It does not race with Shutdown, which sets draining first and the read deadlines second: either
// Shutdown's deadline replaces the one set here, or wait sees draining.
func (c *serverConn) wait() error {
	if idle := c.daemon.opts.IdleTimeout; idle > 0 {
		c.ReadBounded = true
		if err := c.Socket.SetReadDeadline(time.Now().Add(idle)); err != nil {
			return err
		}
	}
	if c.isDraining() {
		c.ReadBounded = true
		if err := c.Socket.SetReadDeadline(c.drainDeadline()); err != nil {
			return err
		}
	}
	_, err := c.In.Peek(1)
	return err
}

// detectVersion peeks at the first message of a client.
func (c *serverConn) detectVersion() {
	prefix, err := c.In.Peek(wire.PrefixBytes)
	if err != nil || !wire.IsVersion48(prefix) || c.daemon.opts.NoPyro4 {
		return // the next read reports the error
	}
	c.Pyro4 = &wire.Pyro4{Key: c.daemon.opts.HMACKey}
}

// ServeConn serves calls on an existing connection, such as one end of a socket pair, without a
// handshake (Pyro5 docs, "connected socket").  [NewProxyOnConn] is the other end.  It returns when
// the peer closes the connection (nil), when ctx ends, or when the daemon is closed or shut down.
// It does not close nc.
//
// Serve need not be running.  The daemon's limits and hooks apply, except those for handshakes and
// TLS.
func (d *Daemon) ServeConn(ctx context.Context, nc net.Conn) error {
	c := &serverConn{Conn: wire.New(nc, d.opts.MaxMessageBytes), daemon: d, raw: dial.BeneathTLS(nc), peer: nc.RemoteAddr(), accepted: true, native: true, quota: d.clients.Add(nc.RemoteAddr())}
	c.StepTimeout, c.In.PollTime, c.Memory = messageTimeout, d.opts.PollTime, c
	defer c.recoverBug(ctx)
	d.mu.Lock()
	if d.closed || d.ending || d.draining.Load() {
		d.mu.Unlock()
		return fmt.Errorf("core: serve connection: %w", ErrClosed)
	}
	d.conns[c] = struct{}{}
	d.running.Add(1)
	d.mu.Unlock()
	defer d.running.Done()
	var cancel context.CancelFunc
	c.ctx, cancel = context.WithCancel(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		select {
		case <-d.stopped: // Daemon.Close closes nc itself
			cancel()
		case <-c.ctx.Done():
			nc.SetDeadline(wire.LongAgo)
		}
	}()
	d.runMarked(func() {
		d.observeConn(ConnOpened)
		c.newDispatcher().answerAll()
		d.observeConn(ConnClosed)
		d.ended(c, false)
	})
	err := context.Cause(ctx)
	cancel()
	<-watched
	return err
}

// cut closes the socket without TLS's close_notify, which could block.
func (c *serverConn) cut() { c.raw.Close() }
