package core

import (
	"context"
	"net"
	"runtime"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// send puts a request into the buffer and has it written.  The slot is nil for a oneway call.
// If leads is true, nothing is written yet: see [replyReader.tryLeadAndWriteLocked].
func (m *muxConn) send(ctx context.Context, r *request) (s *slot, leads bool, err error) {
	large := r.large()
	m.mu.Lock()
	defer m.mu.Unlock()
	closesStream := r.isOneway() && r.v != nil && r.v.kind == ofDaemon
	if r.isOneway() && !closesStream && m.isFullLocked() {
		if err := m.awaitRoomLocked(ctx); err != nil {
			return nil, false, err
		}
	}
	if large != nil && m.scatters && m.flushing.Load() {
		m.awaitWriterLocked(ctx)
		if ctx.Err() != nil {
			return nil, false, m.c.fault(opSend, false, contextError(ctx))
		}
	}
	if !m.keepalive.awake {
		if err := m.keepalive.wakeLocked(ctx); err != nil {
			return nil, false, err
		}
	}
	if m.retired && (r.v == nil || r.v.kind != ofDaemon || !m.servesStreamsLocked()) {
		return nil, false, errRetired
	}
	seq := uint16(0)
	if !r.isOneway() {
		if m.inflight.Load() >= maxSlots {
			return nil, false, errFull
		}
		s = m.takeSlot()
		if s == nil {
			return nil, false, errFull
		}
		seq, s.isCall = s.seq, r.v != nil
		if r.method != nil && r.method.cached {
			r.callID = m.c.cache.Next(&s.cacheSlot)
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
	if closesStream { // closing a stream needs no confirmation
		m.keepalive.sentOneway = true
	} else if s == nil {
		m.queuedOnewayLocked()
	}
	switch {
	case large != nil && (m.flushing.Load() || !m.scatters):
		m.out = bufpool.Insert(m.out, cut, large)
		m.flushLocked(ctx, false)
	case large != nil:
		m.writeLargeLocked(ctx, large, cut)
	case s == nil:
		m.startWriterLocked() // so that consecutive oneway calls share a system call
	case !others && m.in.tryLeadAndWriteLocked():
		return s, true, nil
	default:
		m.flushLocked(ctx, others)
	}
	return s, false, nil
}

// postLocked queues a control message, such as PING, and leaves the write to another goroutine.
func (m *muxConn) postLocked(message []byte) {
	m.out = append(m.out, message...)
	m.queued += uint64(len(message))
	m.startWriterLocked()
}

// startWriterLocked has another goroutine write the buffer.
func (m *muxConn) startWriterLocked() {
	if !m.flushing.Load() {
		m.flushing.Store(true)
		go m.writeRest()
	}
}

// awaitWriterLocked waits for the write token to be free, for at most [wire.LargeWaits] writes, or
// until ctx ends.
func (m *muxConn) awaitWriterLocked(ctx context.Context) {
	defer context.AfterFunc(ctx, m.wakeWaiters)()
	for waits := 0; waits < wire.LargeWaits && m.flushing.Load() && m.err == nil && ctx.Err() == nil; waits++ {
		m.room.Wait()
	}
}

// wakeWaiters makes the goroutines that wait for m.room check their contexts.
func (m *muxConn) wakeWaiters() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.room.Broadcast()
}

// writeLargeLocked writes the buffer with large inserted at cut.  If ctx ends first, another
// goroutine continues with a copy, because the caller gets its memory back.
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
	m.leaveRestLocked()
}

// writeRest is the goroutine that writes on behalf of callers. m.flushing is set for it.
func (m *muxConn) writeRest() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writeLocked()
}

// keepSharedBytes is the capacity of the largest request buffer that a connection retains.  It is
// generous, because many callers share the buffer.
const keepSharedBytes = 1 << 20

// flush waits for the current writer, and then writes what is left in the buffer.
func (m *muxConn) flush() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.flushing.Load() && m.err == nil {
		m.room.Wait()
	}
	m.flushLocked(context.Background(), false)
}

// maxInlineWrite is the most that a cancelable caller writes itself.  An empty TCP socket has room for
// that much.
const maxInlineWrite = 16 << 10

// maxInlineWrites limits how often such a caller goes on to write what others have appended meanwhile.
const maxInlineWrites = 8

// flushLocked starts to write the buffer, unless a write is in progress.  It waits for the server
// only if ctx cannot end.  others says that more calls are likely to follow.
func (m *muxConn) flushLocked(ctx context.Context, others bool) {
	if m.flushing.Load() || m.err != nil {
		return
	}
	m.flushing.Store(true)
	mayBlock := !isCancelable(ctx)
	if len(m.out) > maxInlineWrite && !mayBlock {
		go m.writeRest()
		return
	}
	if others { // let runnable callers append first
		m.mu.Unlock()
		runtime.Gosched()
		m.mu.Lock()
	}
	if mayBlock {
		m.writeLocked()
		return
	}
	for range maxInlineWrites {
		if !m.writeAtOnceLocked() {
			break
		}
	}
	m.leaveRestLocked()
}

// push writes as much as the socket accepts without blocking, and leaves the rest to another
// goroutine.  The caller has set m.flushing.
func (m *muxConn) push() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pushes {
		m.writeAtOnceLocked()
	}
	m.leaveRestLocked()
}

// writeAtOnceLocked writes what needs no waiting, and reports whether the socket may take more.
func (m *muxConn) writeAtOnceLocked() bool {
	if len(m.out) == 0 || m.err != nil {
		return false
	}
	if !m.pushes {
		hasRoom := m.socketHasRoomLocked()
		if hasRoom {
			m.writeOnceLocked()
		}
		return hasRoom
	}
	out := m.takeLocked()
	m.mu.Unlock()
	n := m.c.Push(out)
	m.mu.Lock()
	m.written += uint64(n)
	if n < len(out) {
		m.putBackLocked(out[n:])
	}
	m.wroteLocked(out, nil)
	return n == len(out)
}

// socketHasRoomLocked reports whether an ordinary write of the buffer will not block, because the
// server has read nearly all that was sent.  TLS has no other kind of write, and starting a goroutine
// for each would slow small calls down.
func (m *muxConn) socketHasRoomLocked() bool {
	_, isTCP := dial.BeneathTLS(m.c.Socket).(*net.TCPConn)
	return isTCP && m.queued-m.received.Load() <= maxInlineWrite
}

// leaveRestLocked gives the write token up, to a new goroutine if there is more to do.
func (m *muxConn) leaveRestLocked() {
	// A retired connection needs the goroutine too: writeLocked may close the socket, and Close
	// would deadlock waiting for a read that has called push.
	if len(m.out) > 0 || m.retired {
		go m.writeRest()
	} else {
		m.writeLocked() // the buffer is empty, so this only releases the write token
	}
}

// writeOnceLocked writes what the buffer holds now; m.flushing is set.
func (m *muxConn) writeOnceLocked() {
	out := m.takeLocked()
	m.mu.Unlock()
	n, err := m.c.Write(out)
	m.mu.Lock()
	m.written += uint64(n)
	m.wroteLocked(out, err)
}

// writeLocked writes until the buffer is empty; m.flushing is set.
func (m *muxConn) writeLocked() {
	for len(m.out) > 0 && m.err == nil {
		m.writeOnceLocked()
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
	if len(out) >= maxOnewayBytes {
		m.room.Broadcast()
	}
	return out
}

// putBackLocked copies the unwritten rest of a partial write to the front of the buffer.
func (m *muxConn) putBackLocked(left ...[]byte) {
	m.out, m.pack, m.handed = append(slices.Concat(left...), m.out...), wire.Packer{}, m.written
}

// wroteLocked recycles the buffer of a finished write, and closes the connection if the write
// failed.
func (m *muxConn) wroteLocked(out []byte, err error) {
	m.spare = out[:0]
	if cap(out) > keepSharedBytes {
		m.spare = bufpool.KeepLarge(out)
	}
	if err != nil {
		m.mu.Unlock()
		m.fail(writeError{err})
		m.mu.Lock()
	}
	m.room.Broadcast()
}

// writeError marks the error of a connection that failed during a write.
type writeError struct{ error }

func (e writeError) Unwrap() error { return e.error }
