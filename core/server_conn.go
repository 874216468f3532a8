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
)

// serverConn is one client of a daemon.
type serverConn struct {
	*wire.Conn
	daemon         *Daemon
	raw            net.Conn // beneath TLS, if there is TLS; for other goroutines during the handshake, which may replace nc
	peer           net.Addr
	ctx            context.Context      // of all calls
	tls            *tls.ConnectionState // nil without TLS
	principal      string               // see SetPrincipal
	value          any                  // see SetConnValue
	name           callerName           // see CallerName
	session        session
	quota          *quota.Conn                               // of what the daemon can do; nil if there is none for it
	accepted       bool                                      // the handshake is done
	native         bool                                      // the client is a program of this project, as far as it said so
	called         bool                                      // the client has made a call; not set if it makes many at once
	streams        streamOwner                               // which the client reads
	wantsMux       bool                                      // the client makes many calls at once
	wantsKeepalive bool                                      // and takes signs of life
	packs          bool                                      // and packed messages
	offeredBy      string                                    // the object that the client has asked for when it connected,
	offered        []string                                  // and its methods: those that packed messages number
	cache          *replycache.Session                       // of calls whose answers are kept; nil if there are none
	outcome        replycache.Outcome                        // of the object that the client has asked for when it connected
	forwarder      Forwarder                                 // passes its calls on; nil if its object is here
	forwards       *Visitor                                  // for forwarder
	undecided      *Visitor                                  // see receiveStray; nil for other clients, and once the client has a forwarder
	sendNotice     atomic.Pointer[func(notice []byte) error] // nil until the handshake is done, and if the client makes one call after the other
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

// serve does the handshake and then one request after the other, until the connection ends or must
// not go on.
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
		c.daemon.observeConn(ConnFailed)
		return
	}
	c.accepted, c.In.Turn, c.Memory = true, c.quota.Turn, c
	c.daemon.observeConn(ConnOpened)
	defer c.daemon.observeConn(ConnClosed)
	if c.tls == nil {
		c.observePlain(ctx)
		defer c.daemon.observeConn(ConnPlainClosed)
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

// isAlone reports whether no other connection has asked since this one did.
func (c *serverConn) isAlone() bool {
	alone := c.daemon.latest.Load() == c
	if !alone {
		c.daemon.latest.Store(c)
	}
	return alone
}

// logBad tells of what ended a connection, if it was no message.
func (c *serverConn) logBad(err error) {
	if errors.Is(err, python.ProtocolError) || errors.Is(err, python.SecurityError) {
		c.daemon.opts.Logger.LogAttrs(c.ctx, slog.LevelInfo, "bad message", slog.Any("peer", c.peer), slog.Any("error", err))
	}
}

// recoverBug keeps a panic outside of methods, which is a bug here, from ending the process.
func (c *serverConn) recoverBug(ctx context.Context) {
	if r := recover(); r != nil {
		c.daemon.opts.Logger.LogAttrs(ctx, slog.LevelError, "panic while serving a connection",
			slog.Any("peer", c.peer), slog.Any("panic", r), slog.Any("stack", traceback.Stack(2)))
	}
}

// refuses reports whether a call has to go elsewhere, because the daemon is draining.  The first
// call of a stock client is answered nevertheless: many connect for a single one, and would see an
// error of it.
func (c *serverConn) refuses() bool { return c.daemon.draining.Load() && (c.native || c.called) }

// wait returns when there is something to read.  A deadline holds if the daemon has an idle timeout
// or is draining.  Shutdown sets draining, and then a read deadline on every connection: one that
// is set here before is replaced by that, and one that is set after sees draining.
func (c *serverConn) wait() error {
	if idle := c.daemon.opts.IdleTimeout; idle > 0 {
		c.ReadBounded = true
		if err := c.Socket.SetReadDeadline(time.Now().Add(idle)); err != nil {
			return err
		}
	}
	if c.daemon.draining.Load() {
		c.ReadBounded = true
		if err := c.Socket.SetReadDeadline(time.Now().Add(c.daemon.opts.DrainTimeout)); err != nil {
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
		return // whoever reads the message sees what is wrong
	}
	c.Pyro4 = &wire.Pyro4{Key: c.daemon.opts.HMACKey}
}

// ServeConn serves calls that come over a connection that is there already, such as one end of a
// socket pair, without a handshake (Pyro5 docs, "connected socket"; [NewProxyOnConn] is the other
// end).  It returns when the peer has ended the connection (nil), when ctx has ended, or the daemon
// was closed or shut down.  It does not close nc.  The daemon need not be served; its limits and
// hooks hold, those of handshakes and TLS aside.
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
		case <-d.stopped: // which closes nc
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

// cut closes a connection without the goodbye of TLS, which the peer might not take.
func (c *serverConn) cut() { c.raw.Close() }
