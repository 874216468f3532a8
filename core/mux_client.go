package core

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/answers"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/once"
	"github.com/pyro-cluster/pyro-cluster/core/python"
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

	flushing atomic.Bool             // somebody writes; changes under mu
	slots    atomic.Pointer[[]*slot] // by sequence number; replaced as a whole when one is added
	inflight atomic.Int32            // calls without an answer
	given    atomic.Int32            // of those, calls whose callers gave up
	crowded  atomic.Bool             // the last replies came together, so their callers may call again together
	leading  atomic.Bool             // a goroutine reads, the leader
	lead     chan struct{}           // hands reading to the goroutine
	closed   chan struct{}
	end      sync.Once

	checking sync.Mutex // held while a goroutine looks whether the connection can be used

	answered atomic.Int64 // the [wire.Instant] of the latest reply to a read-only or numbered call

	in       replyReader // only the leader may touch it
	scatters bool        // what is written may be in several pieces of memory, and writing may be interrupted

	watch muxWatch    // guarded by mu
	lost  atomic.Bool // the connection does not answer, or did not when it was asked last
}

// slot is a place for a call and its reply, and the call's sequence number.
type slot struct {
	seq   uint16
	state atomic.Int32
	done  chan struct{}   // has room for the one signal that the call has ended
	own   bool            // it ended, and its caller knows, since it was the leader
	start uint64          // of the request, in the bytes ever queued
	kept  answers.Place   // for calls whose answers the server keeps
	wave  *sync.WaitGroup // of the wave that wakes the caller; nil if none does
	err   error           // in place of a reply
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
	m.watch.init(m)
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
		m.watch.endLocked()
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
	idle := m.retired && m.inflight.Load() == m.given.Load() && len(m.out) == 0 && !m.flushing.Load()
	m.mu.Unlock()
	if idle {
		m.fail(ErrClosed)
	}
}

// request is a message that is to be sent.
type request struct {
	ready []byte // the whole message, but for its number; nil if it is made of what follows
	sent  int    // its length, once it was appended

	v        *Invocation
	conn     *clientConn
	method   *remoteMethod // nil if v calls something else
	out      *callMeta
	flags    uint16
	patience int64  // milliseconds that the caller waits; 0 is without end
	callID   uint64 // if the server keeps the answer

	packed     bool // the call is encoded as a part of a packed message
	repeatable bool // the call is read-only or has an idempotency key
}

// prepare makes r the request of v on c, and chooses its encoding.
func (r *request) prepare(ctx context.Context, c *clientConn, v *Invocation) (err error) {
	if r.flags, r.method, err = c.flags(v); err != nil {
		return err
	}
	if v.named {
		err = v.encode(c.proxy.daemon(ctx))
	} else if v.Args.Failed != nil {
		err = v.unsent(v.Args.Failed)
	}
	if err != nil {
		return err
	}
	r.v, r.conn, r.out = v, c, callMetaFrom(ctx)
	if deadline, ok := ctx.Deadline(); ok {
		r.patience = max(time.Until(deadline).Milliseconds(), 1)
	}
	if r.method != nil {
		r.repeatable = !r.isOneway() && (r.method.readOnly || r.out.has(once.Annotation))
		r.packed = c.packs && r.method.number < wire.PackedOneway && v.fitsPacked() && r.out.fitsPacked()
	}
	if r.packed { // it is small, and both ends pack only without compression
		return nil
	}
	if err := r.checkSize(); err != nil || !c.proxy.opts.Compress {
		return err
	}
	return r.compress()
}

func (r *request) isOneway() bool { return r.flags&wire.FlagOneway != 0 }

// large are the bytes that append leaves out.
func (r *request) large() []byte {
	if r.ready != nil {
		return nil
	}
	return r.v.Args.Large
}

// append appends the request without its large bytes, which belong at cut.
func (r *request) append(b []byte, pack *wire.Packer, seq uint16) (_ []byte, cut int, err error) {
	if !r.packed {
		return r.appendMessage(b, seq)
	}
	if r.isOneway() {
		seq = wire.PackedOneway
	}
	b, r.sent = pack.Call(b, seq, r.method.number, r.v.Args.N, r.v.Args.B, r.out.annotations, r.patience, r.callID)
	return b, 0, nil
}

// appendMessage is append for a request that is a message of its own.
func (r *request) appendMessage(b []byte, seq uint16) (_ []byte, cut int, err error) {
	start := len(b)
	if r.ready != nil {
		b = append(b, r.ready...)
		binary.BigEndian.PutUint16(b[start+10:], seq)
		if r.method != nil && r.method.cached {
			wire.AppendCallID(b[:start+wire.HeaderBytes], r.callID)
		}
		r.sent = len(r.ready)
		return b, 0, nil
	}
	b = append(b, requestHeader...)
	if r.method != nil && r.method.cached {
		b = wire.AppendCallID(b, r.callID)
	}
	if r.out.err != nil {
		return b[:start], 0, r.v.unsent(r.out.err)
	}
	b = append(b, r.out.annotations...)
	if r.patience > 0 {
		b = wire.AppendDeadline(b, r.patience)
	}
	annotations := len(b) - start - wire.HeaderBytes
	if r.method != nil {
		b = append(b, r.method.prefix...)
	} else {
		b = msgpack.AppendTarget(b, cmp.Or(r.v.object, r.conn.object), r.v.method)
	}
	if b, cut, err = r.v.appendArguments(b); err != nil {
		return b[:start], 0, r.v.unsent(err)
	}
	r.sent = len(b) - start + len(r.v.Args.Large)
	body := r.sent - wire.HeaderBytes
	if body > min(r.conn.peerLimit, wire.MaxSendBytes) {
		return b[:start], 0, r.v.unsent(wire.TooLarge(int64(body), min(r.conn.peerLimit, wire.MaxSendBytes)))
	}
	h := b[start : start+wire.HeaderBytes]
	binary.BigEndian.PutUint64(h[8:], uint64(r.flags)<<48|uint64(seq)<<32|uint64(body-annotations))
	binary.BigEndian.PutUint32(h[16:], uint32(annotations))
	if r.out.hasID {
		h[9] |= wire.FlagCorrelationID
		copy(h[20:], r.out.correlationID[:])
	}
	return b, cut, nil
}

// requestHeader is the header of an INVOKE in msgpack, with zeros where [request.appendMessage] fills in
// flags, number, lengths and correlation id.
const requestHeader = wire.HeaderTag + "\x01\xf6\x04\x04" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" +
	"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00\x00\x4d\xc5"

// checkSize refuses arguments that are too large before anybody waits for them to be copied.
func (r *request) checkSize() error {
	if len(r.v.Args.B)+len(r.v.Args.Large) <= r.conn.peerLimit {
		return nil
	}
	_, _, err := r.appendMessage(nil, 0)
	return err
}

// compress makes the message ready, compressed: where many callers share a connection doing that
// later would keep others waiting.
func (r *request) compress() error {
	r.v.Args.Join()
	b, _, err := r.appendMessage(nil, 0)
	if err == nil {
		r.ready = wire.CompressMessage(b, 0)
	}
	return err
}

// send puts a request into the buffer and has it written.  The slot is nil for a oneway call.
// If leads is true, nothing is written yet: see [replyReader.tryLeadLocked].
func (m *muxConn) send(ctx context.Context, r *request) (s *slot, leads bool, err error) {
	large := r.large()
	m.mu.Lock()
	defer m.mu.Unlock()
	if large != nil && m.flushing.Load() {
		m.awaitTurnLocked(ctx)
		if ctx.Err() != nil {
			return nil, false, m.c.fault(opSend, false, contextError(ctx))
		}
	}
	if !m.watch.awake {
		if err := m.watch.wakeLocked(ctx); err != nil {
			return nil, false, err
		}
	}
	if m.retired {
		return nil, false, errRetired
	}
	seq := uint16(0)
	if !r.isOneway() {
		if s = m.takeSlot(); s == nil {
			return nil, false, errFull
		}
		seq = s.seq
		if r.method != nil && r.method.cached {
			r.callID = m.c.kept.Next(&s.kept)
		}
	}
	before := len(m.out)
	out, cut, err := r.append(m.out, &m.pack, seq)
	if err != nil {
		if s != nil {
			m.free = append(m.free, s)
		}
		return nil, false, err
	}
	m.out = out
	others := s != nil && s.begin(m)
	m.queued += uint64(len(out) - before + len(large))
	switch {
	case large != nil && m.flushing.Load():
		m.out = slices.Insert(m.out, cut, large...)
	case large != nil:
		m.writeLargeLocked(ctx, large, cut)
	case s == nil:
		m.watch.posted = true
		return nil, false, m.postLocked()
	case !others && m.in.tryLeadLocked():
		return s, true, nil
	default:
		m.flushLocked(ctx, others)
	}
	return s, false, nil
}

// begin makes it the slot of a call that is about to be queued; m is locked. It reports whether
// others may be about to call as well.
func (s *slot) begin(m *muxConn) (others bool) {
	s.start = m.queued
	s.err, s.own = nil, false
	s.state.Store(slotWaiting)
	return m.inflight.Add(1) > 1 || m.crowded.Load()
}

// awaitTurnLocked waits for those who write, but not for all of many, nor longer than ctx.
func (m *muxConn) awaitTurnLocked(ctx context.Context) {
	stop := context.AfterFunc(ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.room.Broadcast()
	})
	defer stop()
	for waits := 0; waits < wire.LargeWaits && m.flushing.Load() && m.err == nil && ctx.Err() == nil; waits++ {
		m.room.Wait()
	}
}

// writeLargeLocked writes the buffer, with the caller's bytes in it at cut, and then what others
// put there meanwhile.  When ctx ends before the peer has taken all, somebody else goes on with a
// copy, since the bytes are the caller's again then.
func (m *muxConn) writeLargeLocked(ctx context.Context, large []byte, cut int) {
	out := m.takeLocked()
	m.flushing.Store(true)
	m.mu.Unlock()
	parts := net.Buffers{out[:cut], large, out[cut:]}
	n, err := writeContext(ctx, m.c.Socket, &parts)
	m.mu.Lock()
	m.written += uint64(n)
	if err != nil && ctx.Err() != nil && wire.IsTimeout(err) {
		m.putBackLocked(parts...)
		go m.writeRest()
		return
	}
	m.wroteLocked(out, err)
	m.writeLocked()
}

// writeRest writes the buffer for callers who do not; m.flushing is set.
func (m *muxConn) writeRest() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writeLocked()
}

// takeSlot returns a slot that is free, or nil.
func (m *muxConn) takeSlot() *slot {
	if n := len(m.free); n > 0 {
		s := m.free[n-1]
		m.free = m.free[:n-1]
		s.kept.Call = 0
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

func (m *muxConn) giveBack(s *slot) {
	s.Body = bufpool.KeepLarge(s.Body)
	s.state.Store(slotFree)
	m.mu.Lock()
	m.free = append(m.free, s)
	m.mu.Unlock()
}

// keepSharedBytes is the size of the largest buffer for requests that a connection keeps: it is the
// one of many callers.
const keepSharedBytes = 1 << 20

const (
	// postBytes is how much is left to another goroutine to write before the one that posts writes
	// itself.
	postBytes = 192 << 10
	// maxPosted is how much may wait while another goroutine writes. More would not fit into the
	// caches of a processor.
	maxPosted = 256 << 10
)

// postLocked has what is in the buffer written soon: by another goroutine, so that many messages
// that are not waited for share a system call.
func (m *muxConn) postLocked() error {
	for m.flushing.Load() && len(m.out) >= maxPosted && m.err == nil {
		m.room.Wait()
	}
	switch {
	case m.flushing.Load():
	case len(m.out) >= postBytes:
		m.flushLocked(context.Background(), false)
	default:
		m.flushing.Store(true)
		go m.writeRest()
	}
	if m.err != nil && m.written < m.queued {
		return m.c.fault(opSend, true, m.err)
	}
	return nil
}

// flush writes what is in the buffer and waits for those who write.
func (m *muxConn) flush() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.flushing.Load() && m.err == nil {
		m.room.Wait()
	}
	m.flushLocked(context.Background(), false)
}

// patientBytes is how much a caller whose time is bounded writes itself: more may have to wait for
// the peer.
const patientBytes = 16 << 10

// flushLocked writes the buffer, or has it written, unless another goroutine does.
func (m *muxConn) flushLocked(ctx context.Context, others bool) {
	if m.flushing.Load() || m.err != nil {
		return
	}
	m.flushing.Store(true)
	if len(m.out) > patientBytes && ctx.Done() != nil {
		go m.writeRest()
		return
	}
	if others { // let those who can run append first
		m.mu.Unlock()
		runtime.Gosched()
		m.mu.Lock()
	}
	m.writeLocked()
}

// writeLocked writes until the buffer is empty; m.flushing is set.
func (m *muxConn) writeLocked() {
	for len(m.out) > 0 && m.err == nil {
		out := m.takeLocked()
		m.mu.Unlock()
		n, err := m.c.Write(out)
		m.mu.Lock()
		m.written += uint64(n)
		m.wroteLocked(out, err)
	}
	m.flushing.Store(false)
	m.room.Broadcast()
	if m.retired && m.err == nil {
		m.mu.Unlock()
		m.endIfIdle()
		m.mu.Lock()
	}
}

// takeLocked returns the requests in the buffer for a write, and leaves the buffer empty.
func (m *muxConn) takeLocked() []byte {
	out := m.out
	m.out, m.pack, m.handed = m.spare[:0], wire.Packer{}, m.queued
	return out
}

// putBackLocked puts a copy of what a write has left before the requests in the buffer.
func (m *muxConn) putBackLocked(left ...[]byte) {
	m.out, m.pack, m.handed = append(slices.Concat(left...), m.out...), wire.Packer{}, m.written
}

// wroteLocked keeps the memory of what was written, and ends the connection if that failed.
func (m *muxConn) wroteLocked(out []byte, err error) {
	if m.spare = out[:0]; cap(out) > keepSharedBytes {
		m.spare = bufpool.KeepLarge(out)
	}
	if err != nil {
		m.mu.Unlock()
		m.fail(writeError{err})
		m.mu.Lock()
	}
	m.room.Broadcast()
}

// writeError is why a connection ended whose requests could not be written.
type writeError struct{ error }

func (e writeError) Unwrap() error { return e.error }

// await waits for the reply of s, and reads it if nobody else reads.
func (m *muxConn) await(ctx context.Context, s *slot) error {
	if !m.leading.Load() && m.leading.CompareAndSwap(false, true) {
		m.in.leadUntil(ctx, s, nil)
	}
	return s.follow(ctx, m)
}

// follow waits until a leader has read the reply of s.
func (s *slot) follow(ctx context.Context, m *muxConn) error {
	if s.own {
		s.own = false
		return s.err
	}
	if ctx.Done() == nil {
		<-s.done
		return s.woken()
	}
	select {
	case <-s.done:
		return s.woken()
	case <-ctx.Done():
		return m.abandon(ctx, s)
	}
}

// woken returns the error of a call whose caller has taken the signal from s.done.
func (s *slot) woken() error {
	if wave := s.wave; wave != nil {
		s.wave = nil
		wave.Done()
	}
	return s.err
}

// abandon gives a call up whose context has ended.
func (m *muxConn) abandon(ctx context.Context, s *slot) error {
	m.given.Add(1)
	err := m.c.faultOf(s.kept.Call, opRead, true, contextError(ctx))
	s.kept.Left = s.kept.Call != 0
	if !s.state.CompareAndSwap(slotWaiting, slotAbandoned) {
		s.kept.Left = false
		m.given.Add(-1)
		<-s.done // it came at the last moment
		return s.woken()
	}
	m.endIfRetired()
	return &abandoned{err}
}

// abandoned is the error of a call whose slot is not the caller's any more.
type abandoned struct{ error }

func (e *abandoned) Unwrap() error { return e.error }

// endIfRetired is endIfIdle for a connection that is retired and has not ended.
func (m *muxConn) endIfRetired() {
	m.mu.Lock()
	retired := m.retired && m.err == nil
	m.mu.Unlock()
	if retired {
		m.endIfIdle()
	}
}

// isQuiet reports whether a connection on which nothing is under way can be used.
func (m *muxConn) isQuiet() bool {
	if m.inflight.Load() != 0 {
		return true // who reads finds out
	}
	m.checking.Lock() // one looks, and the others wait for what it sees
	defer m.checking.Unlock()
	if m.stillOpen() != nil {
		return false
	}
	if m.inflight.Load() != 0 || !m.leading.CompareAndSwap(false, true) {
		return true
	}
	quiet := m.in.isQuiet()
	if !quiet {
		m.fail(io.EOF)
	}
	m.in.handOver()
	return quiet
}

// justAnswered is for how long after a reply a repeatable call does not check whether the server
// has closed the connection.  The check costs a system call, and is of little use so soon: the news
// of a close needs that long to cross a network.
const justAnswered = 50 * time.Microsecond

// mayUse reports whether the connection is still open, as far as that is worth checking for r.
func (m *muxConn) mayUse(r *request) bool {
	return r.isOneway() && m.flushing.Load() ||
		r.repeatable && time.Duration(wire.Now()-wire.Instant(m.answered.Load())) < justAnswered ||
		m.isQuiet()
}

// exchange sends a request and returns the slot with its reply, which giveBack frees. The slot is
// nil for a oneway call.
func (m *muxConn) exchange(ctx context.Context, r *request) (*slot, error) {
	if ctx.Err() != nil {
		return nil, m.c.fault(opSend, false, contextError(ctx))
	}
	if !m.mayUse(r) {
		return nil, errRetired
	}
	s, leads, err := m.send(ctx, r)
	if s == nil {
		return nil, err
	}
	if leads {
		m.in.leadUntil(ctx, s, m.in.send)
		err = s.follow(ctx, m)
	} else {
		err = m.await(ctx, s)
	}
	if err != nil {
		return nil, m.brokenBy(ctx, s, err)
	}
	if r.repeatable {
		m.answered.Store(int64(wire.Now()))
	}
	return s, nil
}

// message makes reply the message in s.
func (m *muxConn) message(s *slot, reply *wire.Message) (err error) {
	switch {
	case s.Bad != nil:
		return s.Bad
	case m.in.IsPacked(&s.Head):
		reply.Header, reply.Payload, reply.Size = s.Head, s.Body, wire.PackedValueBytes+len(s.Body)
		return nil
	}
	*reply, err = wire.ParseBody(s.Head, s.Body, m.c.Limit)
	reply.Size = wire.HeaderBytes + len(s.Body)
	return err
}

// brokenBy is the error of a call for whose slot await has returned err.
func (m *muxConn) brokenBy(ctx context.Context, s *slot, err error) error {
	if e, ok := errors.AsType[*abandoned](err); ok {
		return e.error
	}
	e, ok := errors.AsType[*TransportError](err)
	if !ok {
		return err
	}
	own := *e
	if own.Written {
		own.CallID = CallID(m.c.kept.Name(s.kept.Call))
	}
	if _, writing := errors.AsType[writeError](own.Err); writing {
		own.Op = opSend
	}
	if ctx.Err() != nil {
		own.Err = contextError(ctx)
	} else if errors.Is(own.Err, net.ErrClosed) {
		own.Err = ErrClosed
	}
	return &own
}

// ping sends PING and waits for its echo.
func (m *muxConn) ping(ctx context.Context) error {
	s, err := m.exchange(ctx, &request{ready: pingMessage})
	if err != nil {
		return err
	}
	defer m.giveBack(s)
	var reply wire.Message
	if err := m.message(s, &reply); err != nil {
		return unreadable(err)
	}
	if reply.Type != wire.MsgPing {
		return m.badReply(wire.Errorf("answer to PING has type %d, want %d", reply.Type, wire.MsgPing))
	}
	return nil
}

// badReply gives up a connection whose peer does not keep to the protocol.
func (m *muxConn) badReply(err error) error {
	m.fail(err)
	return m.c.fault(opRead, true, err)
}

// roundTrip implements conn.
func (m *muxConn) roundTrip(ctx context.Context, v *Invocation) error {
	var r request
	if err := r.prepare(ctx, m.c, v); err != nil {
		return err
	}
	if !m.scatters {
		v.Args.Join()
	}
	s, err := m.exchange(ctx, &r)
	v.sent += r.sent
	if err != nil {
		return err
	}
	if s == nil {
		v.setValue(nil)
		return nil
	}
	err = m.take(s, v, r.out)
	m.giveBack(s)
	return err
}

// take makes the payload of a reply the result of v, or returns the exception in it.
func (m *muxConn) take(s *slot, v *Invocation, out *callMeta) error {
	var reply wire.Message
	if err := m.message(s, &reply); err != nil {
		return unreadable(err)
	}
	v.received += reply.Size
	if out.reply != nil {
		*out.reply = reply.AnnotationMap()
	}
	switch {
	case reply.Type != wire.MsgResult:
		return m.badReply(wire.ErrMessageType(reply.Type, "5"))
	case reply.Serializer != msgpackID:
		return unreadable(&wire.Error{Class: python.SerializeError, Text: fmt.Sprintf("invalid serializer in response: %d", reply.Serializer)})
	case reply.Flags&wire.FlagItemStream != 0: // an exception for those who do not know streams
		id, _ := reply.Annotation(wire.AnnotationStream)
		if len(id) == 0 {
			return unreadable(errNoStreams())
		}
		v.setValue(&Stream{c: m, id: string(id)})
		return nil
	case reply.Flags&wire.FlagException != 0:
		return m.exception(reply)
	}
	s.Body, v.reply = v.reply[:0], s.Body
	if err := v.setResult(m.c.serializer, reply.Payload); err != nil {
		return unreadable(err)
	}
	return nil
}

// exception is the exception in a reply.
func (m *muxConn) exception(reply wire.Message) error {
	if _, ok := reply.Annotation(wire.AnnotationDeadline); ok {
		return m.c.fault(opRead, true, context.DeadlineExceeded) // as this side is about to see itself
	}
	e, err := m.c.exceptionIn(reply, m.c.serializer)
	if err != nil {
		return unreadable(err)
	}
	if e.NotExecuted && e.Is(python.ConnectionClosedError) {
		m.retire() // the server shuts down
	}
	return e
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
	return err == errRetired || err != nil && isUnwritten(err) && ctx.Err() == nil && !errors.Is(err, ErrClosed)
}

func (m *muxConn) breaks(err error) bool {
	_, broken := errors.AsType[*TransportError](err)
	return broken
}

func (m *muxConn) endStream() {}
