package core

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"
)

// Oneway calls on a multiplexed connection.
//
// The sockets' buffers may hold several seconds' worth of oneway calls.  Closing the socket would
// lose them, because the server's next keepalive makes the kernel reset the connection.  So a
// connection lingers until the server has answered a later request, which confirms that it has read
// all earlier ones.
const (
	// maxOnewayBytes is the buffer size at which oneway calls block while another goroutine writes.
	// More would not fit into a processor's caches.
	maxOnewayBytes = 256 << 10
	// maxLinger limits how long Close waits for the server, and how long a connection stays open
	// while the server is unresponsive.
	maxLinger = 30 * time.Second
)

var errUnconfirmed = errors.New("core: oneway calls may be lost: the server had not read them when the connection ended")

// awaitRoomLocked blocks the caller of a oneway call while the buffer is full, or until ctx ends.
func (m *muxConn) awaitRoomLocked(ctx context.Context) error {
	defer context.AfterFunc(ctx, m.wakeWaiters)()
	for m.isFullLocked() && !m.retired {
		if ctx.Err() != nil {
			return m.c.fault(opSend, false, contextError(ctx))
		}
		m.room.Wait()
	}
	return nil
}

func (m *muxConn) isFullLocked() bool { return len(m.out) >= maxOnewayBytes && m.flushing.Load() }

// queuedOnewayLocked records that the buffer ends with a oneway call.
func (m *muxConn) queuedOnewayLocked() {
	m.keepalive.sentOneway = true
	m.unconfirmed.Store(m.queued)
}

// confirm records that the server has read all requests before that of s.
func (m *muxConn) confirm(s *slot) {
	if end := m.unconfirmed.Load(); end != 0 && s.start >= end {
		m.unconfirmed.CompareAndSwap(end, 0)
	}
}

// outwaitsKeepaliveLocked reports whether the connection stays open after a keepalive timeout, so that
// a server that was only paused still gets the oneway calls.  A caller who waits for a reply comes
// first: it needs the error to fail over.
func (m *muxConn) outwaitsKeepaliveLocked() bool {
	return m.unconfirmed.Load() != 0 && m.keepalive.quiet < maxLinger &&
		!slices.ContainsFunc(*m.slots.Load(), func(s *slot) bool { return s.isCall && s.state.Load() == slotWaiting })
}

// recordLossLocked makes [Proxy.Close] report the unconfirmed oneway calls of a failed connection.
// An orderly close counts as a confirmation, since unread data would have caused a reset.
func (m *muxConn) recordLossLocked() {
	if end := m.unconfirmed.Load(); end != 0 && (m.handed < end || !errors.Is(m.err, io.EOF)) {
		m.c.reportLostOneway(m.err)
	}
}

// lingerLocked asks the server of a retired connection to confirm the oneway calls.  The channel is
// closed when it has, or when the connection has failed.
func (m *muxConn) lingerLocked() <-chan struct{} {
	if m.lingered != nil {
		return m.lingered
	}
	s := m.pingLocked(slotWaiting)
	if s == nil {
		return m.closed // the keepalive sends the PING when a slot is free
	}
	m.lingered = make(chan struct{})
	go func() {
		_ = m.await(context.Background(), s) // m.unconfirmed has the result
		close(m.lingered)
		m.endIfRetired()
	}()
	return m.lingered
}

// linger waits until the server has read all oneway calls, for up to maxLinger.  A silent server
// gets that long too, because it may only be paused.
func (m *muxConn) linger() error {
	m.mu.Lock()
	if m.unconfirmed.Load() == 0 || m.err != nil {
		m.mu.Unlock()
		return nil
	}
	m.retireLocked()
	done := m.lingerLocked()
	m.mu.Unlock()

	select {
	case <-done:
	case <-time.After(maxLinger):
	}
	if m.unconfirmed.Load() != 0 {
		return errUnconfirmed
	}
	return nil
}
