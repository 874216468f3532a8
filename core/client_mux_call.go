package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// await waits for the reply of s, and reads it if nobody else reads.
func (m *muxConn) await(ctx context.Context, s *slot) error {
	if m.tryLead() {
		m.in.leadUntil(ctx, s, nil)
	}
	return s.follow(ctx, m)
}

// tryLead takes the read token if it is free, and reports whether it did.
func (m *muxConn) tryLead() bool { return !m.leading.Load() && m.leading.CompareAndSwap(false, true) }

// follow waits until a leader has read the reply of s.
func (s *slot) follow(ctx context.Context, m *muxConn) error {
	if s.own {
		s.own = false
		return s.err
	}
	// ctx.Done would start a new timer for a context of package deadline.  The slot reuses one.
	parent, at := deadline.Parts(ctx)
	done := parent.Done()
	if done == nil && at.IsZero() {
		<-s.done
		return s.woken()
	}
	expired := s.startTimer(at)
	answered := false
	select {
	case <-s.done:
		answered = true
	case <-done:
	case <-expired:
	}
	if expired != nil {
		s.timer.Stop() // must precede abandon, after which another call may own the slot
	}
	if answered {
		return s.woken()
	}
	return m.abandon(ctx, s)
}

// startTimer returns a channel that receives at the given time, or nil for the zero time.
func (s *slot) startTimer(at time.Time) <-chan time.Time {
	switch {
	case at.IsZero():
		return nil
	case s.timer == nil:
		s.timer = time.NewTimer(time.Until(at))
	default:
		s.timer.Reset(time.Until(at))
	}
	return s.timer.C
}

// woken returns the call's error, and tells a waiting wave that this caller runs.  The caller has
// just received from s.done.
func (s *slot) woken() error {
	if wave := s.wave; wave != nil {
		s.wave = nil
		wave.Done()
	}
	return s.err
}

// abandon gives up a call whose context has ended.  The leader frees its slot when the reply
// arrives.
func (m *muxConn) abandon(ctx context.Context, s *slot) error {
	if m.c.cancels {
		m.cancel(s)
	}
	m.abandoned.Add(1)
	err := m.c.faultOf(s.cacheSlot.Call, opRead, true, contextError(ctx))
	s.cacheSlot.Abandoned = s.cacheSlot.Call != 0
	if s.cacheSlot.Abandoned {
		m.missesReply.Store(true)
	}
	if !s.state.CompareAndSwap(slotWaiting, slotAbandoned) {
		s.cacheSlot.Abandoned = false
		m.abandoned.Add(-1)
		<-s.done // the call ended just before it could be abandoned
		return s.woken()
	}
	m.endIfRetired()
	return &abandonedError{err}
}

// cancel tells the server that nobody waits for the call in s, without waiting for the write.  The
// caller must still own s, or the message might follow the next call with that number.
func (m *muxConn) cancel(s *slot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !s.isCall || m.err != nil {
		return
	}
	header := wire.Header{Type: wire.MsgPing, Serializer: wire.PingSerializer, Flags: wire.FlagOneway, Seq: s.seq}
	if message, err := wire.AppendMessage(nil, header, Annotations{wire.AnnotationCancel: nil}, nil); err == nil {
		m.postLocked(message)
	}
}

// abandonedError wraps the error of a call whose caller no longer owns its slot.
type abandonedError struct{ error }

func (e *abandonedError) Unwrap() error { return e.error }

// isQuiet reports whether an idle connection is still open.  It is true if calls are in flight.
func (m *muxConn) isQuiet() bool {
	if m.inflight.Load() != 0 {
		return true // the leader will notice a close
	}
	m.checking.Lock() // one goroutine checks, and the others wait for its result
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

// justAnswered is how long after a reply a repeatable call skips the check for a closed connection.
// The check costs a system call, and finds little so soon: a close needs that long to cross a
// network.
const justAnswered = 50 * time.Microsecond

// mayUse reports whether r may be sent on the connection.  It skips the check for a closed socket if
// r is oneway and a write is in progress, or if r is repeatable and a reply has just arrived.
func (m *muxConn) mayUse(r *request) bool {
	return r.isOneway() && m.flushing.Load() ||
		r.repeatable && time.Duration(wire.Now()-wire.Instant(m.answered.Load())) < justAnswered ||
		m.isQuiet()
}

// exchange sends a request and returns the slot with its reply, which freeSlot frees.  The slot is
// nil for a oneway call.
func (m *muxConn) exchange(ctx context.Context, r *request) (*slot, error) {
	if ctx.Err() != nil {
		return nil, m.c.fault(opSend, false, contextError(ctx))
	}
	if !m.mayUse(r) {
		return nil, errRetired
	}
	if r.meta != nil && r.meta.Progress != nil {
		r.meta.Progress.Follow(&m.in.Pieces)
	}
	s, leads, err := m.send(ctx, r)
	if s == nil {
		return nil, err
	}
	if leads {
		m.in.leadUntil(ctx, s, m.in.send)
	} else if m.tryLead() {
		m.in.leadUntil(ctx, s, nil)
	}
	if err := s.follow(ctx, m); err != nil {
		return nil, m.brokenBy(ctx, s, err)
	}
	if r.repeatable {
		m.answered.Store(int64(wire.Now()))
	}
	return s, nil
}

// message parses the reply in s into reply.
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

// brokenBy turns an error of follow into the error of that one call.
func (m *muxConn) brokenBy(ctx context.Context, s *slot, err error) error {
	if e, ok := errors.AsType[*abandonedError](err); ok {
		return e.error
	}
	e, ok := errors.AsType[*TransportError](err)
	if !ok {
		return err
	}
	own := *e
	if own.Written {
		own.CallID = CallID(m.c.cache.Name(s.cacheSlot.Call))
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

// ping sends PING and waits for its echo.  A timeout also wraps [admission.ErrOverloaded] if the
// server has sent something else meanwhile: the PING is queued behind calls.
func (m *muxConn) ping(ctx context.Context) error {
	heard := m.in.Heard.Load()
	s, err := m.exchange(ctx, &request{ready: pingMessage})
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) && m.in.Heard.Load() != heard && !m.lost.Load() {
			return m.c.fault(opRead, true, fmt.Errorf("%w: %w", contextError(ctx), admission.ErrOverloaded))
		}
		return err
	}
	defer m.freeSlot(s)
	var reply wire.Message
	if err := m.message(s, &reply); err != nil {
		return unreadable(err)
	}
	if reply.Type != wire.MsgPing {
		return m.badReply(wire.Errorf("answer to PING has type %d, want %d", reply.Type, wire.MsgPing))
	}
	return nil
}

// badReply closes the connection after a protocol violation.
func (m *muxConn) badReply(err error) error {
	m.fail(err)
	return m.c.fault(opRead, true, err)
}

// roundTrip implements conn.
func (m *muxConn) roundTrip(ctx context.Context, v *Invocation) error {
	var r request
	if err := r.prepare(ctx, m.c, v); err != nil {
		if errors.Is(err, python.AttributeError) && (!m.isQuiet() || m.c.proxy.mux.Load() != m) {
			return errRetired // a restarted server may have the method
		}
		if m.c.lacksCacheSession(r.method, r.flags) {
			m.retire() // The next connection may get one.
		}
		return err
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
	err = m.take(s, v, r.meta)
	if err != nil && s.Head.Flags&wire.FlagItemStream != 0 {
		m.endStream()
	}
	m.freeSlot(s)
	return err
}

// take makes the payload of a reply the result of v, or returns the exception in it.
func (m *muxConn) take(s *slot, v *Invocation, out *callMeta) error {
	var reply wire.Message
	if err := m.message(s, &reply); err != nil {
		return unreadable(err)
	}
	v.received += reply.Size
	if out.Reply != nil {
		*out.Reply = reply.AnnotationMap()
	}
	switch {
	case reply.Type != wire.MsgResult:
		return m.badReply(wire.ErrMessageType(reply.Type, "5"))
	case reply.Serializer != msgpackID:
		return unreadable(&wire.Error{Class: python.SerializeError, Text: fmt.Sprintf("invalid serializer in response: %d", reply.Serializer)})
	case reply.Flags&wire.FlagItemStream != 0: // flagged as an exception, too, for clients without streams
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

// exception returns the exception in a reply.
func (m *muxConn) exception(reply wire.Message) error {
	if _, ok := reply.Annotation(wire.AnnotationDeadline); ok {
		return m.c.fault(opRead, true, context.DeadlineExceeded) // the caller's context is about to expire too
	}
	e, err := m.c.exceptionIn(reply, m.c.serializer)
	if err != nil {
		return unreadable(err)
	}
	if e.NotExecuted && e.Is(python.ConnectionClosedError) {
		m.retire() // the server shuts down
	}
	return markPushback(e, reply)
}
