package core

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// Keepalive of a multiplexed connection.
//
// A firewall or load balancer may drop a connection silently, and a server may be paused or cut
// off.  So while calls are in flight, a timer checks the connection several times per
// SilenceTimeout.  If nothing has arrived since the last check, it sends PING, which servers of
// this project answer even while methods run.
//
// If the PING is unanswered at the next check, new calls use another connection.  Calls in flight
// keep waiting, because the server may be paused only briefly.  A connection that answers again is
// reused, unless it has been replaced.  Otherwise it is closed and its calls fail.  That happens
// after the PING has had about half of SilenceTimeout, and one check before all of it is over,
// which leaves time to call another server.
//
// A connection with unread oneway calls may stay open for longer, see outwaitsKeepaliveLocked.
//
// Silence is the sum of the scheduled check intervals, not elapsed time: if this process was
// paused, it could not have heard the server.
//
// A call pays one comparison for all this: the first request after an idle period restarts the
// timer.
const (
	checkEvery = 250 * time.Millisecond // or SilenceTimeout/minChecks, if that is less
	minChecks  = 6
	restEvery  = 10 * time.Second // longest interval if nothing was sent since the last answered PING

	// maxSilent limits the silent connections that a proxy replaces, so that a hung server does not
	// get ever more connections.
	maxSilent = 4
)

// ErrSilent is the cause in a [TransportError] after a keepalive timeout: the server answered
// neither calls nor PING for [ProxyOptions].SilenceTimeout.
var ErrSilent = errors.New("the server answers neither calls nor PING")

// keepalive is the state of the keepalive checks of one connection.
type keepalive struct {
	m          *muxConn
	every      time.Duration // normal interval between checks
	next       time.Duration // interval until the next check
	quiet      time.Duration // sum of the intervals without incoming bytes
	timer      *time.Timer   // nil before the first request
	awake      bool          // checks run at the normal interval
	heard      uint64        // ReplyReader.Heard at the last check
	pingedAt   uint64        // muxConn.queued after the latest PING
	acked      uint64        // bytes that the peer's kernel had acknowledged at the last check
	sentOneway bool          // a oneway call was sent since the latest PING
	unanswered bool          // a PING is in flight
	alive      time.Time     // latest time at which a reply was noticed
	silent     bool          // new calls were diverted; counted in Proxy.silent
	pinging    bool          // a caller waits in pingIdleLocked, and others wait for it
}

func (k *keepalive) init(m *muxConn) {
	k.m, k.alive, k.every = m, time.Now(), min(checkEvery, m.c.proxy.opts.SilenceTimeout/minChecks)
}

// wakeLocked restarts the checks, and first pings a connection that has long been idle.  After an
// error, the caller's request must not be sent.
func (k *keepalive) wakeLocked(ctx context.Context) error {
	m := k.m
	if k.pinging {
		defer context.AfterFunc(ctx, m.wakeWaiters)()
	}
	for k.pinging && ctx.Err() == nil {
		m.room.Wait()
	}
	if ctx.Err() != nil {
		return m.c.fault(opSend, false, contextError(ctx))
	}
	if k.awake || m.retired && !m.servesStreamsLocked() {
		return nil
	}
	if m.inflight.Load() == 0 && time.Since(k.alive) > maxUncheckedIdle {
		if err := k.pingIdleLocked(ctx); err != nil {
			return err
		}
	}
	k.awake, k.heard, k.next, k.quiet = true, m.in.Heard.Load(), k.every, 0
	if k.timer == nil {
		k.timer = time.AfterFunc(k.next, k.check)
	} else {
		k.timer.Reset(k.next)
	}
	return nil
}

// pingIdleLocked sends PING and waits for the answer.  It retires the connection if none comes.
func (k *keepalive) pingIdleLocked(ctx context.Context) error {
	m := k.m
	s := m.pingLocked(slotWaiting)
	if s == nil {
		return nil
	}
	k.pinging = true
	m.mu.Unlock()
	short, cancel := context.WithTimeout(ctx, pingTimeout)
	err := m.await(short, s)
	cancel()
	if err == nil {
		m.freeSlot(s)
	} else if ctx.Err() == nil {
		m.lost.Store(true)
		m.retire()
	}
	m.mu.Lock()
	k.pinging = false
	m.room.Broadcast()
	switch {
	case err == nil:
		k.alive = time.Now()
		return nil
	case ctx.Err() != nil:
		return m.c.fault(opSend, false, contextError(ctx))
	}
	return errRetired
}

// pingLocked queues a PING without waiting for the write. state is slotWaiting if a caller waits
// for the answer, and slotAbandoned otherwise.  It returns nil if no slot is free.
func (m *muxConn) pingLocked(state int32) *slot {
	s := m.takeSlot()
	if s == nil {
		return nil
	}
	s.start, s.err, s.own, s.isCall = m.queued, nil, false, false
	s.state.Store(state)
	m.inflight.Add(1)
	if state == slotAbandoned {
		m.abandoned.Add(1)
	}
	start := len(m.out)
	m.postLocked(pingMessage)
	binary.BigEndian.PutUint16(m.out[start+10:], s.seq)
	m.keepalive.pingedAt, m.keepalive.sentOneway = m.queued, false
	return s
}

var (
	pingMessage   = wire.NewPing(0, "ping")
	keepalivePing = wire.NewPing(wire.NoticeSeq, "pong") // sent by a server that has stopped reading
)

// check runs on the timer, and acts on what checkLocked finds.
func (k *keepalive) check() {
	m := k.m
	m.mu.Lock()
	ended, recovered := k.checkLocked()
	asked := k.unanswered
	m.mu.Unlock()
	switch {
	case ended:
		if m.c.proxy.mux.Load() == nil { // the replacement has not connected either
			m.c.proxy.endConnects(ErrSilent)
		}
		m.fail(ErrSilent) // last, because its callers may reconnect at once
	case recovered:
		k.recover()
	case asked && m.leading.CompareAndSwap(false, true):
		m.in.handOver() // the reader goroutine must read the answer to the PING
	}
}

// checkLocked does one keepalive check, and schedules the next if one is needed.  It reports whether
// the connection has timed out, and whether a silent connection has answered again.
func (k *keepalive) checkLocked() (ended, recovered bool) {
	m := k.m
	if m.err != nil {
		return false, false
	}
	heard, limit := m.in.Heard.Load(), m.c.proxy.opts.SilenceTimeout
	k.quiet += k.next
	k.next = k.every
	switch waits := m.inflight.Load() > 0 || k.sentOneway; {
	case heard != k.heard:
		k.heard, k.alive, k.quiet, k.unanswered = heard, time.Now(), 0, false
		recovered, k.silent = k.silent, false
		if m.c.hasDrainNotice() {
			m.c.noteDrain()
		}
	case k.unanswered:
		taken, left := wire.Sending(dial.BeneathTLS(m.c.Socket))
		if taken != k.acked && left >= uploadBytes { // the PING is queued behind an upload that makes progress
			k.quiet = 0
		} else if k.quiet+3*k.every > limit && (taken > 0 || !m.flushing.Load()) {
			if !m.outwaitsKeepaliveLocked() {
				return true, false
			}
			m.lost.Store(true)
			m.retireLocked()
		} else {
			k.leaveSilentLocked()
		}
		k.acked = taken
	case !waits:
		k.awake = false // the next request restarts the checks
		return false, false
	case k.pingedAt != m.queued || !k.awake || limit < (minChecks+1)*k.every || m.c.hasDrainNotice():
		k.unanswered, k.awake = m.pingLocked(slotAbandoned) != nil, true
	default: // methods are slow, but the PING was answered
		k.awake = false
		k.next = min(restEvery, limit/2-3*k.every)
	}
	k.timer.Reset(k.next)
	return false, recovered
}

// uploadBytes is the amount of unacknowledged data that counts as an upload.  Small calls leave
// less.
const uploadBytes = 64 << 10

// leaveSilentLocked makes new calls go over another connection.
func (k *keepalive) leaveSilentLocked() {
	m := k.m
	p := m.c.proxy
	if k.silent || p.mux.Load() != m {
		return
	}
	if p.silent.Add(1) > maxSilent {
		p.silent.Add(-1)
		return
	}
	k.silent = true
	m.lost.Store(true)
	p.mux.CompareAndSwap(m, nil)
}

// recover puts the connection back into use, unless it has been replaced or retired.
func (k *keepalive) recover() {
	m := k.m
	p := m.c.proxy
	p.silent.Add(-1)
	m.lost.Store(false)
	// The lock keeps retireLocked from running between the test and the swap, which would leave a
	// retired connection in p.mux.
	m.mu.Lock()
	reused := !m.retired && m.c.generation == p.generation.Load() && p.mux.CompareAndSwap(nil, m)
	m.mu.Unlock()
	if !reused {
		m.retire()
	}
}

// endLocked stops the checks of a closed connection.
func (k *keepalive) endLocked() {
	m := k.m
	if k.timer != nil {
		k.timer.Stop()
	}
	if k.silent {
		k.silent = false
		m.c.proxy.silent.Add(-1)
	}
}

// successor returns the connection on which a stream continues: another one if m is unresponsive.  A
// stream can move because the server finds it by its id.
func (m *muxConn) successor(ctx context.Context) conn {
	if !m.lost.Load() {
		return m
	}
	if next, err := m.c.proxy.muxed(ctx); err == nil && next != nil {
		next.streams.Add(1)
		m.endStream()
		return next
	}
	return m
}
