package core

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// maxSlots is how many calls a connection has under way at most; more go over other connections.
const maxSlots = 4096

// muxConn is a connection on which a proxy makes many calls at once.
//
// No goroutine is there to write: callers append their requests to one buffer, and the first of
// them writes for all (flat combining). No goroutine is there to read either while calls come one
// at a time: the caller reads its own reply. When others wait as well, a goroutine of the
// connection goes on reading (Leader/Followers). DESIGN.md cites both patterns, and says who may
// touch what.
type muxConn struct {
	c *clientConn // only the goroutine that has set leading may read from it

	mu      sync.Mutex // guards what follows
	out     []byte     // requests that are to be written
	spare   []byte
	pack    wire.Packer // of out
	free    []*slot
	queued  uint64 // bytes that were ever put into out
	handed  uint64 // of those, bytes that were given to a write, which may have sent them though it has not returned
	written uint64 // of those, bytes that were surely written
	retired bool   // takes no more calls
	err     error  // ended everything
	reading bool   // the reading goroutine was started
	room    sync.Cond

	flushing  atomic.Bool             // somebody writes; changes under mu
	slots     atomic.Pointer[[]*slot] // by sequence number; replaced as a whole when one is added
	inflight  atomic.Int32            // calls without an answer
	abandoned atomic.Int32            // of those, calls whose callers gave up
	crowded   atomic.Bool             // the last replies came together, so their callers may call again together
	leading   atomic.Bool             // a goroutine reads, the leader
	lead      chan struct{}           // hands reading to the goroutine
	closed    chan struct{}
	end       sync.Once

	checking sync.Mutex // held while a goroutine looks whether the connection can be used

	answered atomic.Int64 // the [wire.Instant] of the latest reply to a read-only or numbered call

	in       replyReader // only the leader may touch it
	scatters bool        // what is written may be in several pieces of memory, and writing may be interrupted

	keepalive keepalive   // guarded by mu
	lost      atomic.Bool // the connection does not answer, or did not when it was asked last
}

// slot is a place for a call and its reply, and the call's sequence number.
type slot struct {
	seq       uint16
	state     atomic.Int32
	done      chan struct{}   // has room for the one signal that the call has ended
	own       bool            // it ended, and its caller knows, since it was the leader
	start     uint64          // of the request, in the bytes ever queued
	cacheSlot replycache.Slot // for calls whose answers the server keeps
	wave      *sync.WaitGroup // of the wave that wakes the caller; nil if none does
	err       error           // in place of a reply
	timer     *time.Timer     // for the deadline in follow; nil until needed
	wire.Reply
}

// The states of a slot.
const (
	slotFree int32 = iota
	slotWaiting
	slotEnded     // the caller has yet to look
	slotAbandoned // the caller gave up; free once the reply has come
)

func newMuxConn(c *clientConn) *muxConn {
	m := &muxConn{c: c, lead: make(chan struct{}, 1), closed: make(chan struct{})}
	m.in = replyReader{ReplyReader: wire.NewReplyReader(c.Conn, &m.in, c.packs), m: m}
	m.in.interrupt.conn = c.Socket
	m.scatters = wire.Scatters(c.Socket)
	m.keepalive.init(m)
	m.room.L = &m.mu
	m.slots.Store(new([]*slot))
	if c.In.PollTime = c.proxy.opts.PollTime; c.In.PollTime <= 0 && m.scatters && c.quiet != nil {
		c.In.UseSocket()
		m.in.send = m.in.push
	}
	return m
}

// errRetired says that nothing was sent, since the connection takes no more calls.
var errRetired = errors.New("core: the connection takes no more calls")

// errFull says that nothing was sent, since too many calls are under way.
var errFull = errors.New("core: too many calls under way on the connection")

// Close ends the connection, and with it the calls under way.
func (m *muxConn) Close() error {
	late := time.AfterFunc(closeTimeout, func() { m.fail(ErrClosed) })
	defer late.Stop()
	m.flush()
	m.fail(ErrClosed)
	return nil
}

// fail ends everything; later calls of it do nothing.
func (m *muxConn) fail(err error) {
	m.end.Do(func() {
		m.mu.Lock()
		m.err, m.retired = err, true
		m.keepalive.endLocked()
		slots := *m.slots.Load()
		sent := m.handed
		if _, ok := errors.AsType[writeError](err); ok {
			sent = m.written // no other write is under way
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
	m.retired = true
	m.mu.Unlock()
	m.c.proxy.mux.CompareAndSwap(m, nil)
	m.endIfIdle()
}

// endIfIdle ends a connection that is retired once nobody waits for a reply on it and all is
// written.
func (m *muxConn) endIfIdle() {
	m.mu.Lock()
	idle := m.retired && m.inflight.Load() == m.abandoned.Load() && len(m.out) == 0 && !m.flushing.Load()
	m.mu.Unlock()
	if idle {
		m.fail(ErrClosed)
	}
}

// begin makes it the slot of a call that is about to be queued; m is locked. It reports whether
// others may be about to call as well.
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
	if len(old) == maxSlots {
		return nil
	}
	s := &slot{seq: uint16(len(old)), done: make(chan struct{}, 1)}
	slots := make([]*slot, len(old)+1, max(8, 2*len(old)))
	if cap(old) > len(old) {
		slots = old[:len(old)+1] // readers of the shorter one do not see it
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

// endIfRetired is endIfIdle for a connection that is retired and has not ended.
func (m *muxConn) endIfRetired() {
	m.mu.Lock()
	retired := m.retired && m.err == nil
	m.mu.Unlock()
	if retired {
		m.endIfIdle()
	}
}

// stillOpen returns why the connection has ended, if it has: by Close of the proxy, perhaps, which
// did not know it yet.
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

func (m *muxConn) endStream() {}
