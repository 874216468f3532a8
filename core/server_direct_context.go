package core

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// directCall is the context of a method that is run without boxing.  Methods may keep theirs, so
// the memory of one serves no other call: it is small, and what few methods ask for is made when
// they do.
type directCall struct {
	conn          *serverConn
	method        *method
	full          atomic.Pointer[servedCall]
	annotations   string   // of the request, as it had them; empty if it had a deadline alone
	number        uint64   // of a call whose answer is kept; 0 for others
	correlationID [16]byte // not set of a call with callUnnamed
	timing        uint64   // ms from the start of the program to the deadline, 0 if the caller has none, then callUnnamed, and the sequence number in the low 16 bits
}

const (
	lazyCorrelationID = 1 << 16 // a oneway call whose caller gave no correlation id: it gets one when somebody asks
	callDeadline      = 17      // where the deadline begins
)

// bounded reports whether the caller waits until a deadline.
func (c *directCall) bounded() bool { return c.timing>>callDeadline != 0 }

func (c *directCall) deadline() time.Time {
	return wire.ProgramStart.Add(time.Duration(c.timing>>callDeadline) * time.Millisecond)
}

func (c *directCall) setDeadline(wait time.Duration) {
	ms := max((time.Duration(wire.Now())+wait).Milliseconds()+1, 1)
	c.timing = uint64(ms)<<callDeadline | c.timing&(1<<callDeadline-1)
}

// endedCall is in place of a servedCall when a bounded call's method has returned and nobody had
// asked for it: its context has ended then, too.
var endedCall servedCall

// served returns the call as other code knows it.
func (c *directCall) served() *servedCall {
	for {
		known := c.full.Load()
		if known != nil && known != &endedCall {
			return known
		}
		s := &servedCall{Context: c.conn.ctx, conn: c.conn, answered: known == &endedCall, info: CallInfo{Object: c.method.object, Method: c.method.Name,
			Peer: c.conn.peer, TLS: c.conn.tls, Principal: c.conn.principal, Serializer: "msgpack", Sequence: uint16(c.timing), CorrelationID: c.correlationID, Native: c.conn.native}}
		s.info.Annotations = wire.AnnotationMap(c.annotations)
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
	case callIDKey:
		return c.conn.cache.Name(c.number)
	case annotatedKey:
		return c
	case callMetaKey:
		if c.timing&lazyCorrelationID != 0 {
			return c.served().Value(key)
		}
		return callMetaFrom(c.conn.ctx).serving(c.correlationID, traceFromWire(c.annotations))
	}
	return c.conn.ctx.Value(key)
}

// late returns an error if nobody waits for the call any more.
func (c *directCall) late() error {
	if c.bounded() && time.Until(c.deadline()) <= 0 {
		return errLate
	}
	return nil
}

// maxSlab is how many calls of a busy connection share an allocation.
const maxSlab = 16

// nextCall makes the context of a method, as newCall does.
func (dp *dispatcher) nextCall(m *wire.Message, method *method) *directCall {
	if len(dp.calls) == 0 {
		dp.slab = min(max(2*dp.slab, 1), maxSlab)
		dp.calls = make([]directCall, dp.slab)
	}
	call := &dp.calls[0]
	dp.calls = dp.calls[1:]
	call.conn, call.method, call.timing = dp.conn, method, uint64(m.Seq)
	switch {
	case m.Flags&wire.FlagCorrelationID != 0:
		call.correlationID = m.CorrelationID
	case m.Flags&wire.FlagOneway != 0:
		call.timing |= lazyCorrelationID
	default: // the reply carries it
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
	if !wire.IsDeadlineAlone(m.Annotations) { // that is all that most requests have
		c.annotations = string(m.Annotations)
	}
	if wait, ok := m.Timeout(); ok {
		c.setDeadline(wait)
	}
}

func (c *directCall) annotation(id string) (string, bool) {
	return wire.FindAnnotation(c.annotations, id)
}
