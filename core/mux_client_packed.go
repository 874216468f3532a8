package core

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/interrupt"
	"github.com/pyro-cluster/pyro-cluster/core/internal/outgoing"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/once"
)

// justAnswered is for how long after a reply a read-only or numbered call does not look whether the
// server has closed the connection.  The look costs a system call.  And it is of little use so
// soon: the news of a close needs that long to cross a network.
const justAnswered = 50 * time.Microsecond

// callPacked makes a call in a packed message, and stores its error in err. It returns false if
// nothing was sent: the call has to go in a message of its own, or on another connection.
//
// This is the road of nearly all calls between programs of this project, so it is short: it tries
// nothing that a small call does not need.
func (m *muxConn) callPacked(ctx context.Context, v *Invocation, err *error) bool {
	if !m.c.packs || v.named && v.encode(m.c.proxy.daemon(ctx)) != nil || !v.fitsPacked() {
		return false
	}
	carried := outgoing.From(ctx)
	if !carried.FitsPacked() {
		return false
	}
	if v.flags != 0 && carried == &outgoing.None && v.out == nil && ctx.Done() == nil && m.postAgain(v) {
		return true
	}
	method := m.c.members.methods.Find(v.method)
	if method == nil || method.Kept && !m.c.kept.Kept || method.Number >= wire.PackedOneway {
		return false
	}
	patience := int64(0)
	if interrupt.CanEnd(ctx) { // or else it has no deadline
		if ctx.Err() != nil {
			return false
		}
		if deadline, ok := ctx.Deadline(); ok {
			patience = max(time.Until(deadline).Milliseconds(), 1)
		}
	}
	oneway := v.flags&wire.FlagOneway != 0 || method.Oneway && !m.c.proxy.opts.AwaitOneway
	repeatable := method.ReadOnly || carried.Has(once.Annotation)
	trusted := repeatable && !oneway && time.Duration(wire.Now()-wire.Instant(m.answered.Load())) < justAnswered
	if !(oneway && m.flushing.Load()) && !trusted && !m.isQuiet() {
		return false
	}
	m.mu.Lock()
	if !m.watch.awake && m.watch.wakeLocked(ctx) != nil || m.retired {
		m.mu.Unlock()
		return false
	}
	var s *slot
	var callID uint64
	seq, others := uint16(wire.PackedOneway), false
	if !oneway {
		if s = m.takeSlot(); s == nil {
			m.mu.Unlock()
			return false
		}
		seq, others = s.seq, s.begin(m)
		if method.Kept {
			callID = m.c.kept.Next(&s.kept)
		}
	}
	before := len(m.out)
	out, size := m.pack.Call(m.out, seq, method.Number, v.Args.N, v.Args.B, carried.Annotations, patience, callID)
	m.out = out
	m.queued += uint64(len(out) - before)
	v.sent += size
	if oneway {
		if m.watch.posted = true; patience == 0 { // or else the method may have a deadline of its own
			m.last, m.lastNumber = v.method, method.Number
		}
		*err = m.postLocked()
		m.mu.Unlock()
		v.setValue(nil)
		return true
	}
	if e := m.in.askLocked(ctx, s, others); e != nil {
		*err = m.brokenBy(ctx, s, e)
		return !m.release(ctx, *err)
	}
	if repeatable {
		m.answered.Store(int64(wire.Now()))
	}
	if s.Bad == nil && m.in.IsPacked(&s.Head) && carried.Reply == nil {
		v.received += wire.PackedValueBytes + len(s.Body)
		s.Body, v.reply = v.reply[:0], s.Body
		if e := v.setResult(m.c.serializer, v.reply); e != nil {
			*err = unreadable(e)
		}
	} else if reply, e := m.message(s); e != nil {
		*err = unreadable(e)
	} else {
		*err = m.take(s, reply, v, carried)
	}
	m.giveBack(s)
	return true
}

// postAgain makes a oneway call of the same method as the last one. It only adds the call to a
// buffer that is sure to be written: by a goroutine that is writing earlier requests, or when
// lingering ends. False means that the call has to take the ordinary road.
func (m *muxConn) postAgain(v *Invocation) bool {
	m.mu.Lock()
	before := len(m.out)
	if !m.lingers && !m.flushing.Load() || before >= postBytes || m.last != v.method || v.method == "" || m.retired || !m.watch.awake {
		m.mu.Unlock()
		return false
	}
	out, size := m.pack.Call(m.out, wire.PackedOneway, m.lastNumber, v.Args.N, v.Args.B, nil, 0, 0)
	m.out = out
	m.queued += uint64(len(out) - before)
	m.posts++
	m.watch.posted = true
	m.mu.Unlock()
	v.sent += size
	return true
}

const (
	floodPosts = 32 // so many oneway calls during one write are a flood
	lingerTime = time.Millisecond
)

// lingerLocked leaves the oneway calls of a flood in the buffer for up to lingerTime. Mostly their
// caller fills the buffer before that and writes it itself, while the bytes are still in the cache
// of its processor. Any other call has the buffer written at once.
func (m *muxConn) lingerLocked() {
	m.lingers = true
	if m.linger != nil {
		m.linger.Reset(lingerTime)
		return
	}
	m.linger = time.AfterFunc(lingerTime, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.lingers = false
		m.flushLocked(context.Background(), false)
	})
}
