package core

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// directCall is the context of a direct call.  A method may retain its context, so the memory is
// never reused.  It is therefore small, and the full [servedCall] is made only on demand.
type directCall struct {
	conn          *serverConn
	method        *method
	full          atomic.Pointer[servedCall]
	annotations   string   // the request's annotations in wire format; empty if it had only a deadline
	number        uint64   // id in the reply cache, or 0
	correlationID [16]byte // unset with lazyCorrelationID
	timing        uint64   // bits 0-15: sequence number; 16: lazyCorrelationID; 17: onewayCall; 18-63: deadline in ms since program start, or 0
}

const (
	lazyCorrelationID = 1 << 16 // a oneway call without a correlation id gets one on demand
	onewayCall        = 1 << 17
	callDeadline      = 18 // first bit of the deadline
)

// bounded reports whether the call has a deadline.
func (c *directCall) bounded() bool { return c.timing>>callDeadline != 0 }

func (c *directCall) deadline() time.Time {
	ms := int64(c.timing) >> callDeadline
	return wire.ProgramStart.Add(time.Duration(ms) * time.Millisecond)
}

// setDeadline sets the deadline to wait from now.  The stored offset is signed, because the clock of
// testing/synctest lies before the program's start.
func (c *directCall) setDeadline(wait time.Duration) {
	ms := (time.Duration(wire.Now()) + wait).Milliseconds() + 1
	if ms == 0 {
		ms = 1 // 0 means no deadline
	}
	c.timing = uint64(ms)<<callDeadline | c.timing&(1<<callDeadline-1)
}

// endedCall is a sentinel in directCall.full.  It marks a call with a deadline that returned before
// its servedCall was made.  A servedCall that is made later must start out canceled.
var endedCall servedCall

// served returns the call's servedCall, which it makes on first use.
func (c *directCall) served() *servedCall {
	for {
		known := c.full.Load()
		if known != nil && known != &endedCall {
			return known
		}
		s := &servedCall{Context: c.conn.ctx, conn: c.conn, answered: known == &endedCall, info: CallInfo{Object: c.method.object, Method: c.method.Name,
			Peer: c.conn.peer, TLS: c.conn.tls, Principal: c.conn.principal, Serializer: "msgpack", Sequence: uint16(c.timing), CorrelationID: c.correlationID, Native: c.conn.native}}
		s.oneway = c.timing&onewayCall != 0
		s.setAnnotations(wire.AnnotationMap(c.annotations))
		if c.bounded() {
			s.deadline = c.deadline()
		}
		if c.timing&lazyCorrelationID != 0 {
			s.info.CorrelationID = wire.NewCorrelationID()
		}
		if c.full.CompareAndSwap(known, s) {
			return s
		}
	}
}

// end is called when the method has returned.  It returns the annotations of the reply.
func (c *directCall) end() Annotations {
	if c.conn.daemon.opts.ReplyAnnotations != nil {
		return c.served().takeReply()
	}
	if c.bounded() && c.full.CompareAndSwap(nil, &endedCall) {
		return nil
	}
	if s := c.full.Load(); s != nil {
		return s.takeReply()
	}
	return nil
}

// Deadline implements context.Context, as the methods below do.
func (c *directCall) Deadline() (time.Time, bool) {
	if !c.bounded() {
		return c.conn.ctx.Deadline()
	}
	if _, ok := c.conn.ctx.Deadline(); ok {
		return c.served().Deadline()
	}
	return c.deadline(), true
}

func (c *directCall) Done() <-chan struct{} {
	if !c.bounded() {
		return c.conn.ctx.Done()
	}
	return c.served().Done()
}

func (c *directCall) Err() error {
	if !c.bounded() {
		return c.conn.ctx.Err()
	}
	return c.served().Err()
}

func (c *directCall) Value(key any) any {
	switch key.(type) {
	case servedCallKey:
		return c.served()
	case callmeta.IDKey, batchIndexKey, servedcall.CallerKey, servedcall.OnewayKey, servedcall.DialedAddrKey, servedcall.DismissKey:
		return c.served().Value(key)
	case callIDKey:
		return c.conn.cache.Name(c.number)
	case annotatedKey:
		return c
	case callmeta.ContextKey:
		if c.timing&lazyCorrelationID != 0 {
			return c.served().Value(key)
		}
		return callMetaFrom(c.conn.ctx).serving(c.correlationID, traceFromWire(c.annotations))
	}
	return c.conn.ctx.Value(key)
}

// late returns errLate if the caller's deadline has passed.
func (c *directCall) late() error {
	if c.bounded() && time.Until(c.deadline()) <= 0 {
		return errLate
	}
	return nil
}

// maxSlab is how many directCalls of a busy connection share one allocation.
const maxSlab = 16

// nextCall returns the context for a direct call, allocated from the dispatcher's slab.
func (dp *dispatcher) nextCall(m *wire.Message, method *method) *directCall {
	if len(dp.calls) == 0 {
		dp.slab = min(max(2*dp.slab, 1), maxSlab)
		dp.calls = make([]directCall, dp.slab)
	}
	call := &dp.calls[0]
	dp.calls = dp.calls[1:]
	call.conn, call.method, call.timing = dp.conn, method, uint64(m.Seq)
	if m.Flags&wire.FlagOneway != 0 {
		call.timing |= onewayCall
	}
	switch {
	case m.Flags&wire.FlagCorrelationID != 0:
		call.correlationID = m.CorrelationID
	case m.Flags&wire.FlagOneway != 0:
		call.timing |= lazyCorrelationID
	default: // the reply needs a correlation id
		if dp.ids == nil {
			dp.ids = rand.NewPCG(rand.Uint64(), rand.Uint64())
		}
		wire.PutCorrelationID(&call.correlationID, dp.ids.Uint64(), dp.ids.Uint64())
	}
	if len(m.Annotations) > 0 {
		call.annotate(m)
	}
	return call
}

// annotate takes the annotations of a request.
func (c *directCall) annotate(m *wire.Message) {
	if !wire.IsDeadlineAlone(m.Annotations) { // most requests have nothing else
		c.annotations = string(m.Annotations)
	}
	if wait, ok := m.Timeout(); ok {
		c.setDeadline(wait)
	}
}

func (c *directCall) annotation(id string) (string, bool) {
	return wire.FindAnnotation(c.annotations, id)
}
