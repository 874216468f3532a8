package core

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/answers"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/connect"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/share"
	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// serverConn is one client of a daemon.
type serverConn struct {
	*wire.Conn
	d          *Daemon
	raw        net.Conn // beneath TLS, if there is TLS; for other goroutines during the handshake, which may replace nc
	peer       net.Addr
	ctx        context.Context      // of all calls
	tls        *tls.ConnectionState // nil without TLS
	principal  string               // see SetPrincipal
	value      any                  // see SetConnValue
	name       connect.Name         // see CallerName
	session    session
	share      *share.Conn                               // of what the daemon can do; nil if there is none for it
	welcome    bool                                      // the handshake is done
	ours       bool                                      // the client is a program of this project, as far as it said so
	called     bool                                      // the client has made a call; not set if it makes many at once
	streams    streamOwner                               // which the client reads
	wantsMux   bool                                      // the client makes many calls at once
	wantsSigns bool                                      // and takes signs of life
	packs      bool                                      // and packed messages
	offeredBy  string                                    // the object that the client has asked for when it connected,
	offered    []string                                  // and its methods: those that packed messages number
	kept       *answers.Session                          // of calls whose answers are kept; nil if there are none
	outcome    answers.Outcome                           // of the object that the client has asked for when it connected
	forwarder  Forwarder                                 // passes its calls on; nil if its object is here
	forwards   *Visitor                                  // for forwarder
	stray      *Visitor                                  // see receiveStray; nil for other clients, and once the client has a forwarder
	tell       atomic.Pointer[func(notice []byte) error] // nil until the handshake is done, and if the client makes one call after the other
}

// turn answers requests of a connection one after the other.
type turn struct {
	*serverConn
	out         []byte      // replies that are to be written; in place of that of the connection
	pack        wire.Packer // of out
	observation observation // of the call under way

	memory []byte // of the request, if a method may have it
	taken  int    // of the client's memory, for the request
	large  []byte // belongs into out at cut: a result that is not copied
	cut    int

	known   target       // the method that was called last
	request []byte       // an ordinary request made of one in a packed message
	calls   []directCall // memory for the contexts of calls without boxing
	slab    int          // how many calls were made room for the last time
	ids     *rand.PCG
	args    expose.Decoder // of the call without boxing that is under way
	result  expose.Encoder
}

func (c *serverConn) newTurn() *turn {
	return &turn{serverConn: c, result: expose.Encoder{Replacer: c.d.replacer()}}
}

// lend lets a method have the memory of its request, unless that is nil.
func (c *turn) lend(memory []byte) { c.memory, c.args.Memory = memory, memory }

// TakeMemory implements [wire.Memory].
func (c *serverConn) TakeMemory(n int) int { return c.share.TakeMemory(c.ctx, n) }

// GiveMemory implements [wire.Memory].
func (c *serverConn) GiveMemory(n int) { c.share.GiveMemory(n) }

// hold makes what was taken of the client's memory for the message that was read last the turn's,
// until free is called: the connection may read on meanwhile.
func (c *turn) hold() { c.taken, c.Taken = c.Taken, 0 }

func (c *turn) free() {
	if c.taken > 0 {
		c.GiveMemory(c.taken)
		c.taken = 0
	}
}

// given reports whether the method took it.
func (c *turn) given() bool { return c.memory != nil && c.args.Memory == nil }

func newServerConn(d *Daemon, nc net.Conn) *serverConn {
	w := wire.New(d.serverTLS(nc), d.opts.MaxMessageBytes)
	w.StepTimeout, w.In.PollTime = messageTimeout, d.opts.PollTime
	return &serverConn{Conn: w, d: d, raw: dial.BeneathTLS(nc), peer: nc.RemoteAddr(), share: d.clients.Join(nc.RemoteAddr())}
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
	c.share.Turn(0)
	if !c.handshake(ctx) {
		c.d.observeConn(ConnFailed)
		return
	}
	c.welcome, c.In.Turn, c.Memory = true, c.share.Turn, c
	c.d.observeConn(ConnOpened)
	defer c.d.observeConn(ConnClosed)
	if c.tls == nil {
		c.observePlain(ctx)
		defer c.d.observeConn(ConnPlainClosed)
	}
	if c.wantsMux {
		s := newMuxServer(c)
		c.share.Waits = s.giveSigns
		c.tell.Store(new(s.tell))
		s.serve()
		return
	}
	if c.forwarder != nil && c.forwards.shared != nil {
		c.join(c.forwards)
		return
	}
	c.newTurn().answerAll()
}

// aloneCalls is how many calls it takes to find out whether others call, too.
const aloneCalls = 256

// answerAll answers one request after the other, until the connection ends or must not go on.
func (c *turn) answerAll() {
	defer c.In.EndPolling() // the caller of ServeConn may go on reading
	alone := false          // no other connection has made aloneCalls meanwhile
	for calls := 1; ; calls++ {
		if alone && !c.d.draining.Load() {
			c.In.Poll() // the next call may come soon, and nobody else waits
		}
		if c.In.Buffered() == 0 && c.wait() != nil || !c.answerNext() {
			return
		}
		c.In.Calls++
		c.called = true
		if calls%aloneCalls == 0 {
			alone = c.isAlone()
		}
	}
}

// isAlone reports whether no other connection has asked since this one did.
func (c *serverConn) isAlone() bool {
	alone := c.d.latest.Load() == c
	if !alone {
		c.d.latest.Store(c)
	}
	return alone
}

// answerNext answers a request of which at least the first byte was read; false means that the
// connection is to be closed.
func (c *turn) answerNext() (goesOn bool) {
	m, err := c.ReadStarted()
	switch {
	case err == nil && c.stray != nil && c.receiveStray(m):
		goesOn = true
	case c.forwarder != nil:
		return c.forwardNext(m, err)
	case err != nil:
		c.logBad(err)
		if !c.answerUnread(err) {
			return false
		}
		goesOn = true
	default:
		r := incoming{Message: m}
		if c.find(&r); r.Flags&wire.FlagOneway != 0 {
			r.direct = false // it runs beside the connection
		}
		c.lend(c.MemoryOf(m.Payload))
		c.hold()
		goesOn = c.answer(c.ctx, &r)
		c.free()
		if c.given() {
			c.Body = nil
		}
	}
	// No reply waits if the next request may be passed on: forwardNext begins with an empty buffer.
	if len(c.out) > 0 && (!goesOn || c.large != nil || c.stray != nil || !c.HasRequest() || len(c.out) >= wire.FlushBytes) {
		if c.WriteLarge(c.out, c.large, c.cut) != nil {
			return false
		}
		c.out, c.large = bufpool.KeepLarge(c.out), nil
	}
	c.Trim()
	return goesOn
}

// logBad tells of what ended a connection, if it was no message.
func (c *serverConn) logBad(err error) {
	if errors.Is(err, python.ProtocolError) || errors.Is(err, python.SecurityError) {
		c.d.opts.Logger.LogAttrs(c.ctx, slog.LevelInfo, "bad message", slog.Any("peer", c.peer), slog.Any("error", err))
	}
}

// recoverBug keeps a panic outside of methods, which is a bug here, from ending the process.
func (c *serverConn) recoverBug(ctx context.Context) {
	if r := recover(); r != nil {
		c.d.opts.Logger.LogAttrs(ctx, slog.LevelError, "panic while serving a connection",
			slog.Any("peer", c.peer), slog.Any("panic", r), slog.Any("stack", traceback.Stack(2)))
	}
}

// refuses reports whether a call has to go elsewhere, because the daemon is draining.  The first
// call of a stock client is answered nevertheless: many connect for a single one, and would see an
// error of it.
func (c *serverConn) refuses() bool { return c.d.draining.Load() && (c.ours || c.called) }

// wait returns when there is something to read.  A deadline holds if the daemon has an idle timeout
// or is draining.  Shutdown sets draining, and then a read deadline on every connection: one that
// is set here before is replaced by that, and one that is set after sees draining.
func (c *serverConn) wait() error {
	if idle := c.d.opts.IdleTimeout; idle > 0 {
		c.ReadBounded = true
		if err := c.Socket.SetReadDeadline(time.Now().Add(idle)); err != nil {
			return err
		}
	}
	if c.d.draining.Load() {
		c.ReadBounded = true
		if err := c.Socket.SetReadDeadline(time.Now().Add(c.d.opts.DrainTimeout)); err != nil {
			return err
		}
	}
	_, err := c.In.Peek(1)
	return err
}

// detectVersion peeks at the first message of a client.
func (c *serverConn) detectVersion() {
	prefix, err := c.In.Peek(wire.PrefixBytes)
	if err != nil || !wire.IsVersion48(prefix) || c.d.opts.NoPyro4 {
		return // whoever reads the message sees what is wrong
	}
	c.Pyro4 = &wire.Pyro4{Key: c.d.opts.HMACKey}
}

// ServeConn serves calls that come over a connection that is there already, such as one end of a
// socket pair, without a handshake (Pyro5 docs, "connected socket"; [NewProxyOnConn] is the other
// end).  It returns when the peer has ended the connection (nil), when ctx has ended, or the daemon
// was closed or shut down.  It does not close nc.  The daemon need not be served; its limits and
// hooks hold, those of handshakes and TLS aside.
func (d *Daemon) ServeConn(ctx context.Context, nc net.Conn) error {
	c := &serverConn{Conn: wire.New(nc, d.opts.MaxMessageBytes), d: d, raw: dial.BeneathTLS(nc), peer: nc.RemoteAddr(), welcome: true, ours: true, share: d.clients.Add(nc.RemoteAddr())}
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
	d.inside(func() {
		d.observeConn(ConnOpened)
		c.newTurn().answerAll()
		d.observeConn(ConnClosed)
		d.ended(c, false)
	})
	err := context.Cause(ctx)
	cancel()
	<-watched
	return err
}

// begin starts to observe a call, of which nothing is known yet; nil if nobody observes.  The
// connection's memory serves one after the other.
func (c *turn) begin(received int) *observation {
	if c.d.unknown == nil {
		return nil
	}
	c.observation = observation{by: c.d.unknown, start: time.Now(), received: received}
	return &c.observation
}

// cut closes a connection without the goodbye of TLS, which the peer might not take.
func (c *serverConn) cut() { c.raw.Close() }
