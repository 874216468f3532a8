package core

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// maxSlots limits the calls in flight on one connection.  Further calls use other connections.
const maxSlots = 4096

// pingSlots is the number of extra slots for PING, so that keepalive works on a full connection.
const pingSlots = 8

// muxConn is the client's end of a multiplexed connection.
//
// It has no writer goroutine: callers append their requests to one buffer, and the first of them
// writes for all (flat combining).  A lone caller also reads its own reply.  If other calls are
// still in flight when it is done, a reader goroutine takes over (Leader/Followers).  DESIGN.md
// cites both patterns, and says who may touch what.
type muxConn struct {
	c *clientConn // only the leader may read from it

	mu      sync.Mutex // guards what follows
	out     []byte     // requests to be written
	spare   []byte
	pack    wire.Packer // packed message at the end of out
	free    []*slot
	queued  uint64 // total bytes ever appended to out
	handed  uint64 // queued bytes that were passed to a write, and so may have been sent
	written uint64 // queued bytes that are known to be written
	retired bool   // accepts no more calls
	err     error  // why the connection failed
	reading bool   // the reader goroutine was started
	room    sync.Cond

	lingered    chan struct{} // nil until lingerLocked starts to wait
	unconfirmed atomic.Uint64 // end of the last oneway call in queued; 0 once the server has read it

	flushing  atomic.Bool             // write token: a goroutine is writing; changes under mu
	slots     atomic.Pointer[[]*slot] // indexed by sequence number; copy-on-write
	inflight  atomic.Int32            // calls without a reply
	abandoned atomic.Int32            // calls in flight whose callers gave up
	streams   atomic.Int32            // open item streams, which go on when the connection is retired
	crowded   atomic.Bool             // the last replies came together, so their callers may call again together
	leading   atomic.Bool             // read token: a goroutine is the leader
	lead      chan struct{}           // passes the read token to the reader goroutine
	closed    chan struct{}
	end       sync.Once

	checking sync.Mutex // serializes isQuiet

	missesReply atomic.Bool // a caller has given up a call whose reply the server caches

	answered atomic.Int64 // [wire.Instant] of the latest reply to a repeatable call

	in       replyReader // only the leader may touch it
	scatters bool        // the socket supports vectored and interruptible writes
	pushes   bool        // the socket supports writes that never block

	received atomic.Uint64 // queued bytes that the server is known to have read; unused if pushes is set

	keepalive keepalive   // guarded by mu
	lost      atomic.Bool // the latest PING got no answer in time
}

// slot holds one call in flight and its reply.  Its index is the call's sequence number.
type slot struct {
	seq       uint16
	state     atomic.Int32
	done      chan struct{}   // capacity 1; signals that the call has ended
	isCall    bool            // the request is a call, not a PING; guarded by muxConn.mu
	own       bool            // the caller read the reply itself, so done is not signaled
	start     uint64          // offset of the request in muxConn.queued
	cacheSlot replycache.Slot // place in the server's reply cache
	wave      *sync.WaitGroup // wave that wakes the caller, or nil
	err       error           // set instead of a reply
	timer     *time.Timer     // deadline timer that follow reuses; nil until needed
	wire.Reply
}

// The states of a slot.
const (
	slotFree int32 = iota
	slotWaiting
	slotEnded     // the caller has yet to take the reply
	slotAbandoned // the caller gave up; free once the reply has come
)

func newMuxConn(c *clientConn) *muxConn {
	m := &muxConn{c: c, lead: make(chan struct{}, 1), closed: make(chan struct{})}
	m.in = replyReader{ReplyReader: wire.NewReplyReader(c.Conn, &m.in, c.packs), m: m}
	m.in.interrupt.conn = c.Socket
	m.scatters = wire.Scatters(c.Socket)
	m.keepalive.init(m)
	// The keepalive detects a dead server, and the kernel would also give up on one that is only busy.
	wire.ClearKeepaliveTimeout(dial.BeneathTLS(c.Socket))
	m.room.L = &m.mu
	m.slots.Store(new([]*slot))
	c.In.PollTime = c.proxy.opts.PollTime
	hasRawSocket := c.asker != nil
	m.pushes = m.scatters && hasRawSocket
	if hasRawSocket {
		c.In.UseSocket()
		m.in.send = m.push
	}
	return m
}

// errRetired means that nothing was sent, because the connection accepts no more calls.
var errRetired = errors.New("core: the connection takes no more calls")

// errFull means that nothing was sent, because all slots are in use.
var errFull = errors.New("core: too many calls in flight on the connection")

// Close flushes the buffer and closes the connection.  Calls in flight fail.
func (m *muxConn) Close() error {
	if err := m.linger(); err != nil {
		m.fail(ErrClosed)
		return err
	}
	late := time.AfterFunc(closeTimeout, func() { m.fail(ErrClosed) })
	defer late.Stop()
	m.confirmReplies()
	m.flush()
	m.fail(ErrClosed)
	return nil
}

// fail closes the connection and fails all calls in flight.  Only the first call has an effect.
func (m *muxConn) fail(err error) {
	m.end.Do(func() {
		m.mu.Lock()
		m.err, m.retired = err, true
		m.keepalive.endLocked()
		m.recordLossLocked()
		slots := *m.slots.Load()
		sent := m.handed
		if _, ok := errors.AsType[writeError](err); ok {
			sent = m.written // no other write is in flight
		}
		m.room.Broadcast()
		m.mu.Unlock()
		close(m.closed)
		m.c.proxy.leave(m)
		m.c.Close()
		m.in.interrupt.close()
		for _, s := range slots {
			s.fail(m.c.fault(opRead, s.start < sent || !m.c.exact, err))
		}
	})
}

func (s *slot) fail(err error) {
	if s.state.CompareAndSwap(slotWaiting, slotEnded) {
		s.err = err
		s.done <- struct{}{}
	}
}

// retire takes the connection out of use for new calls.
func (m *muxConn) retire() {
	m.mu.Lock()
	m.retireLocked()
	m.mu.Unlock()
	m.endIfIdle()
}

func (m *muxConn) retireLocked() {
	m.retired = true
	m.c.proxy.mux.CompareAndSwap(m, nil)
	m.room.Broadcast()
}

// endIfIdle closes a retired connection once no caller or stream needs it and the server has read
// its oneway calls.
func (m *muxConn) endIfIdle() {
	m.mu.Lock()
	idle := m.retired && m.inflight.Load() == m.abandoned.Load() && len(m.out) == 0 && !m.flushing.Load() && !m.servesStreamsLocked()
	if idle && m.err == nil && m.unconfirmed.Load() != 0 {
		idle = false
		m.lingerLocked()
	}
	m.mu.Unlock()
	if idle {
		m.fail(ErrClosed)
	}
}

// servesStreamsLocked reports whether streams use the connection, even if it is retired.
func (m *muxConn) servesStreamsLocked() bool {
	return m.streams.Load() > 0 && m.err == nil && !m.lost.Load()
}

// begin prepares s for a call that is about to be queued.  The caller holds m.mu.  It reports
// whether other goroutines are likely to call soon as well.
func (s *slot) begin(m *muxConn) (others bool) {
	s.start = m.queued
	s.err, s.own = nil, false
	s.state.Store(slotWaiting)
	return m.inflight.Add(1) > 1 || m.crowded.Load()
}

// takeSlot returns a slot that is free, or nil.
func (m *muxConn) takeSlot() *slot {
	if n := len(m.free); n > 0 {
		s := m.free[n-1]
		m.free = m.free[:n-1]
		s.cacheSlot.Call = 0
		return s
	}
	old := *m.slots.Load()
	if len(old) == maxSlots+pingSlots {
		return nil
	}
	s := &slot{seq: uint16(len(old)), done: make(chan struct{}, 1)}
	slots := make([]*slot, len(old)+1, max(8, 2*len(old)))
	if cap(old) > len(old) {
		slots = old[:len(old)+1] // readers of the shorter slice do not see the new element
	} else {
		copy(slots, old)
	}
	slots[len(old)] = s
	m.slots.Store(&slots)
	return s
}

func (m *muxConn) freeSlot(s *slot) {
	s.Body = bufpool.KeepLarge(s.Body)
	s.state.Store(slotFree)
	m.mu.Lock()
	m.free = append(m.free, s)
	m.mu.Unlock()
}

// endIfRetired calls endIfIdle if the connection is retired and still open.
func (m *muxConn) endIfRetired() {
	m.mu.Lock()
	retired := m.retired && m.err == nil
	m.mu.Unlock()
	if retired {
		m.endIfIdle()
	}
}

// stillOpen returns nil, or the error that closed the connection.
func (m *muxConn) stillOpen() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err
}

// The other methods of conn.

func (m *muxConn) offers() *members { return m.c.members }

func (m *muxConn) release(ctx context.Context, err error) (again bool) {
	return err != nil && (err == errRetired || err == errFull || isUnwritten(err) && ctx.Err() == nil && !errors.Is(err, ErrClosed))
}

func (m *muxConn) breaks(err error) bool {
	_, broken := errors.AsType[*TransportError](err)
	return broken
}

func (m *muxConn) endStream() {
	m.streams.Add(-1)
	m.endIfRetired()
}
