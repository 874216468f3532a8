package core

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// Does a shared connection still live?
//
// A firewall or a balancer may forget a connection, and says nothing: what is sent on it then is
// lost, as are all calls that are sent after that.  A server may be stopped, or cut off.  Hence a
// connection on which calls wait is looked at several times within SilenceTimeout.  When nothing
// came since the last look, it is asked with PING, which servers of this project answer at once,
// whatever their methods do.  When there is no answer until the next look, new calls go over
// another connection, while the calls under way go on waiting, as the server may only have been
// stopped for a moment.  If the connection is heard again it is used again, unless another one has
// taken its place.  Otherwise it ends, and with it the calls that wait: when PING has had about
// half of SilenceTimeout, and a look before all of it is over, which leaves time to call another
// server.
//
// Silence is counted in looks, by the time that each was meant to take: when this process itself
// was stopped, the server had no chance to be heard, and the first look afterwards says little.
//
// A call pays for this with one comparison: the first request after a rest starts the looks again.
const (
	checkEvery = 250 * time.Millisecond // or SilenceTimeout divided by minLooks, if that is less
	minChecks  = 6
	restEvery  = 10 * time.Second // at most, between looks at a connection on which nothing was sent since it answered PING

	// maxSilent is how many silent connections a proxy leaves for others: a server that hangs must
	// not be met with ever more of them.
	maxSilent = 4
)

// ErrSilent is the cause of the [TransportError] of a call whose connection was given up, because
// the server answered neither calls nor PING for [ProxyOptions].SilenceTimeout.
var ErrSilent = errors.New("the server answers neither calls nor PING")

// keepalive is what is known of whether a connection lives.
type keepalive struct {
	m          *muxConn
	every      time.Duration // between looks while calls are answered
	next       time.Duration // until the next look
	quiet      time.Duration // how long nothing was heard, by the looks
	timer      *time.Timer   // nil before the first request
	awake      bool          // the next look comes soon
	heard      uint64        // messages by the last look
	pingedAt   uint64        // requests that were queued when PING was sent last, in bytes
	acked      uint64        // of what was sent, bytes that the other system had by the last look
	sentOneway bool          // something was sent that gets no answer, and no PING after it
	unanswered bool          // PING was sent and is not answered
	alive      time.Time     // when an answer was noticed last
	silent     bool          // others were made to take new calls; counted by the proxy
	pinging    bool          // a caller waits for PING before its call, and others for that one
}

func (k *keepalive) init(m *muxConn) {
	k.m, k.alive, k.every = m, time.Now(), min(checkEvery, m.c.proxy.opts.SilenceTimeout/minChecks)
}

// wakeLocked has the connection looked at again, and asked before if it was idle for long.  An
// error means that nothing was sent.
func (k *keepalive) wakeLocked(ctx context.Context) error {
	m := k.m
	if k.pinging {
		defer context.AfterFunc(ctx, func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.room.Broadcast()
		})()
	}
	for k.pinging && ctx.Err() == nil {
		m.room.Wait()
	}
	if ctx.Err() != nil {
		return m.c.fault(opSend, false, contextError(ctx))
	}
	if k.awake || m.retired {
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

// pingIdleLocked waits for the answer to PING before anything else is sent.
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

// pingLocked queues a PING and does not wait until it is written. The state is slotWaiting if a
// caller waits for the answer, else slotAbandoned. Nil means that too many calls are under way.
func (m *muxConn) pingLocked(state int32) *slot {
	s := m.takeSlot()
	if s == nil {
		return nil
	}
	s.start, s.err, s.own = m.queued, nil, false
	s.state.Store(state)
	m.inflight.Add(1)
	if state == slotAbandoned {
		m.abandoned.Add(1)
	}
	start := len(m.out)
	m.out = append(m.out, pingMessage...)
	binary.BigEndian.PutUint16(m.out[start+10:], s.seq)
	m.queued += uint64(len(pingMessage))
	m.keepalive.pingedAt, m.keepalive.sentOneway = m.queued, false
	if !m.flushing.Load() {
		m.flushing.Store(true)
		go m.writeRest()
	}
	return s
}

var (
	pingMessage   = wire.NewPing(0, "ping")
	keepalivePing = wire.NewPing(wire.NoticeSeq, "pong") // from a server that reads nothing for now
)

// check finds out whether the connection was heard since the last look.
func (k *keepalive) check() {
	m := k.m
	m.mu.Lock()
	ended, recovered := k.checkLocked()
	asked := k.unanswered
	m.mu.Unlock()
	switch {
	case ended:
		if m.c.proxy.mux.Load() == nil { // the connection in its place is not answered either
			m.c.proxy.endConnects(ErrSilent)
		}
		m.fail(ErrSilent) // afterwards, since its callers may connect at once
	case recovered:
		k.recover()
	case asked && m.leading.CompareAndSwap(false, true):
		m.in.handOver() // somebody has to read the answer
	}
}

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
	case k.unanswered:
		taken, left := wire.Sending(dial.BeneathTLS(m.c.Socket))
		if taken != k.acked && left >= uploadBytes { // PING is on its way, behind the rest
			k.quiet = 0
		} else if k.quiet+3*k.every > limit && (taken > 0 || !m.flushing.Load()) {
			return true, false
		} else {
			k.leaveSilentLocked()
		}
		k.acked = taken
	case !waits:
		k.awake = false // until the next request
		return false, false
	case k.pingedAt != m.queued || !k.awake || limit < (minChecks+1)*k.every:
		k.unanswered, k.awake = m.pingLocked(slotAbandoned) != nil, true
	default: // methods take long, and nothing was lost
		k.awake = false
		k.next = min(restEvery, limit/2-3*k.every)
	}
	k.timer.Reset(k.next)
	return false, recovered
}

// uploadBytes is more than small calls leave on their way to the server's system.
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

// recover takes new calls again, unless there is another connection for them.
func (k *keepalive) recover() {
	m := k.m
	p := m.c.proxy
	p.silent.Add(-1)
	m.lost.Store(false)
	if m.c.generation != p.generation.Load() || !p.mux.CompareAndSwap(nil, m) {
		m.retire()
	}
}

// endLocked is called when the connection has ended.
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

// successor returns another connection if this one does not answer. Servers find a stream by its
// id.
func (m *muxConn) successor(ctx context.Context) conn {
	if !m.lost.Load() {
		return m
	}
	if next, err := m.c.proxy.muxed(ctx); err == nil && next != nil {
		return next
	}
	return m
}
