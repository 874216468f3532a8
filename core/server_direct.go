package core

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// msgpackID is the serializer of direct calls, whose arguments are decoded straight into the
// method's variables, without boxing in an any.
const msgpackID = 4

// incoming is a client's message, with what the server has found out about it.  It is passed by
// pointer, because copying it costs more than parsing it.
type incoming struct {
	wire.Message
	method *method // nil unless the start of the payload names a known method
	direct bool    // the call is direct, with args
	cached bool    // answerCached has handled the reply cache
	call   uint64  // id in the reply cache, or 0
	args   msgpack.Arguments

	waiting context.Context // see [muxCallers.add]; usually nil
}

// find sets r.method if the start of the payload is enough to tell.
func (dp *dispatcher) find(r *incoming) {
	r.method, r.direct = nil, false
	if r.Type != wire.MsgInvoke || r.Serializer != msgpackID || r.Flags&wire.FlagBatch != 0 || dp.conn.Pyro4 != nil {
		return
	}
	if dp.known.method == nil || dp.known.version != dp.conn.daemon.version.Load() || !bytes.HasPrefix(r.Payload, dp.known.target) {
		if !dp.known.lookup(dp.conn.daemon, r.Payload) {
			return
		}
	}
	dp.accept(r, &dp.known, r.Payload[len(dp.known.target):])
}

// accept sets r.method from the lookup result known, and decides whether the call is direct (the
// fast path).  args are the encoded arguments.
func (dp *dispatcher) accept(r *incoming, known *target, args []byte) {
	method := known.method
	r.method = method
	r.direct = known.direct && r.Flags&^(wire.FlagCorrelationID|wire.FlagOneway) == 0 && !dp.conn.isDraining() &&
		dp.conn.allows(method) && (method.resultsByKey == nil || !r.HasAnnotation(once.Annotation)) &&
		r.args.Scan(args) && method.takes(r.args.N) &&
		// A method without generated code takes the slow path in two cases: its arguments may fail
		// to decode, which must be reported as not executed, or it is a oneway call that needs its
		// own goroutine.
		(method.Direct != nil || r.args.IsPlain() && (r.Flags&wire.FlagOneway == 0 || dp.detachable && method.speed.isShort()))
}

// takes reports whether the method can be called with n positional arguments.
func (m *method) takes(n int) bool { return n == len(m.Params) || m.Variadic && n > len(m.Params) }

// target caches the lookup of a method.  The next request usually begins with the same bytes, or
// has the same method number.
type target struct {
	method  *method
	direct  bool   // the method supports direct calls
	target  []byte // payload prefix that names the object and the method
	version uint64 // Daemon.version at the lookup
}

// lookup fills t with the method that payload names, and reports whether that method exists.
func (t *target) lookup(d *Daemon, payload []byte) bool {
	t.method, t.direct = nil, false
	object, name, n := msgpack.ScanTarget(payload)
	if n == 0 {
		return false
	}
	version := d.version.Load()
	o := d.object(string(object))
	if o == nil {
		return false
	}
	method := o.methods[string(name)]
	if method == nil {
		return false
	}
	direct := method.RunsEncoded() && !method.Streams && o.serial == nil && o.instances == nil && o.idle == nil &&
		!method.closesStream && !(d.opts.CancelAbandoned && method.mayBeCanceled())
	*t = target{method, direct, append(t.target[:0], payload[:n]...), version}
	return true
}

// callDirect runs a direct call and appends its reply, if any, to dp.out.
func (dp *dispatcher) callDirect(r *incoming) (goesOn bool) {
	call := dp.nextCall(&r.Message, r.method)
	call.number = r.call
	var observed *observation
	if dp.conn.daemon.unknown != nil {
		observed = dp.observe(r.Size)
		observed.of(r.method.observer)
		observed.meter(call)
		defer observed.abandon()
	}
	if r.Flags&wire.FlagOneway != 0 {
		if err := dp.callOneway(call, &r.args); err != nil {
			observed.failsWith(call.served().info.Object, err)
		}
		observed.report(0)
		return true
	}
	start := len(dp.out)
	dp.load(r.method, &r.args)
	e := &dp.result
	message := start // start of the message that gets the reply
	if dp.conn.packs {
		e.B, message = dp.pack.Begin(e.B, wire.PackedResult)
		e.B = append(e.B, 0, 0, 0, 0)
	} else {
		e.B = append(e.B, emptyHeader[:]...)
	}
	value := len(e.B)
	err := dp.runDirect(call, r.method)
	switch err {
	case nil:
		goesOn = dp.finishDirect(call, r, start, message, value)
	case errLate:
		dp.out = dp.result.B[:start]
		goesOn = dp.failDirect(call, r, err, notExecuted)
	default:
		dp.out = dp.result.B[:start]
		dp.conn.daemon.callFailed(call, err)
		goesOn = dp.failDirect(call, r, err, nil)
	}
	if observed != nil {
		if dp.pack.End == len(dp.out) && len(dp.out) > value { // a shared header is not counted in any call's bytes
			start = value - wire.PackedValueBytes
		}
		observed.report(len(dp.out) - start + len(dp.large))
	}
	return goesOn
}

// load points dp.args at the arguments, and dp.result at the end of dp.out.
func (dp *dispatcher) load(m *method, args *msgpack.Arguments) {
	a := &dp.args // its other fields are never set
	a.B, a.Left, a.Pos, a.Method = args.B, args.N, 0, &m.Method
	if a.Failed != nil {
		a.Failed = nil
	}
	e := &dp.result
	e.B, e.N = dp.out, 0
	if e.Large != nil || e.Failed != nil {
		e.Large, e.Failed = nil, nil
	}
}

// callOneway is callDirect for a call whose caller does not wait.
func (dp *dispatcher) callOneway(call *directCall, args *msgpack.Arguments) error {
	if call.method.Direct == nil { // calls of generated code count against the connection's limit instead
		place, ok := dp.conn.quota.Begin(dp.conn.ctx.Done())
		if !ok {
			return ErrClosed
		}
		defer place.End()
	}
	dp.load(call.method, args)
	err := dp.runDirect(call, call.method)
	dp.out = dp.result.B[:len(dp.out)]
	if err != nil {
		dp.conn.daemon.callFailed(call, err)
		dp.conn.daemon.logUnseen(call.served(), err)
	}
	if call.bounded() || call.full.Load() != nil {
		call.end() // needed only if there is a deadline or a servedCall
	}
	return err
}

// failDirect answers with an exception.
func (dp *dispatcher) failDirect(call *directCall, r *incoming, err error, a Annotations) (goesOn bool) {
	s := call.served()
	if dp.conn.daemon.unknown != nil {
		s.observation = &dp.observation
	}
	return dp.replyError(s, r.Message, dp.conn.daemon.formats[msgpackID], err, a)
}

var emptyHeader [wire.HeaderBytes]byte

// runDirect runs the method, and turns a panic into an exception.
func (dp *dispatcher) runDirect(call *directCall, method *method) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = traceback.OfPanic(p)
		}
	}()
	if err := call.late(); err != nil {
		return err
	}
	return method.RunEncoded(call, &dp.args, &dp.result)
}

// finishDirect completes the reply in dp.result.  It adds the reply to the current packed message if
// it can, and otherwise makes it a separate message.
//
// The ints are offsets in the buffer: start is where the room for the reply's header begins, message
// is where the packed message begins, and value is where the encoded result begins.
func (dp *dispatcher) finishDirect(call *directCall, r *incoming, start, message, value int) bool {
	e := &dp.result
	switch {
	case e.Failed != nil:
		dp.out = e.B[:start]
		dp.conn.daemon.logPanic(call.served(), e.Failed)
		return dp.failDirect(call, r, errResult(r.method.Name, e.Failed), nil)
	case e.N > 1 || e.N < 0:
		dp.out = e.B[:start]
		return dp.failDirect(call, r, r.method.ErrResultCount(e.N), nil)
	case e.N == 0:
		e.Nil()
	}
	isSmall := e.Large == nil && len(e.B)-value <= wire.MaxPackedPart
	if dp.conn.packs && !isSmall {
		dp.unpackResult(start, value)
	}
	if r.method.Direct == nil {
		// Unlike generated code, a Go method has not promised to leave large bytes unchanged until they
		// are sent.  They are copied only now, because unpackResult would have moved them once more.
		e.Join()
	}
	a := call.end()
	if dp.conn.packs && isSmall {
		if a == nil {
			dp.out = e.B
			dp.pack.Value(e.B, r.Seq, message, value)
			return true
		}
		dp.unpackResult(start, value)
	}
	if a != nil || dp.conn.daemon.opts.Compress {
		return dp.finishSpecial(call, r, start, a)
	}
	h := replyHeader(&r.Message, call.correlationID)
	dp.out = e.B
	if err := wire.FinishMessageParts(dp.out[start:], len(e.Large), &h); err != nil {
		dp.out = dp.out[:start]
		return dp.failDirect(call, r, err, nil)
	}
	if e.Large != nil {
		dp.large, dp.cut = e.Large, e.Cut
	}
	return true
}

// unpackResult gives the reply in dp.result room for a header of its own, in place of the bytes from
// start to value that a part of a packed message needs.
func (dp *dispatcher) unpackResult(start, value int) {
	e := &dp.result
	e.B = slices.Replace(e.B, start, value, emptyHeader[:]...)
	e.Cut += wire.HeaderBytes - (value - start)
}

// finishSpecial is finishDirect for a reply with annotations, or one that is compressed.
func (dp *dispatcher) finishSpecial(call *directCall, r *incoming, start int, a Annotations) bool {
	dp.result.Join()
	payload := append([]byte(nil), dp.result.B[start+wire.HeaderBytes:]...)
	out, err := wire.AppendMessage(dp.result.B[:start], replyHeader(&r.Message, call.correlationID), a, payload)
	if err != nil {
		dp.out = out[:start]
		return dp.failDirect(call, r, err, nil)
	}
	dp.out = out
	if dp.conn.daemon.opts.Compress {
		dp.out = wire.CompressMessage(dp.out, start)
	}
	return true
}

// timedOut reports whether err means that the caller's deadline has passed.
func (c *servedCall) timedOut(err error) bool {
	hasDeadline := !c.deadline.IsZero() && !c.isStream.Load()
	return hasDeadline && errors.Is(err, context.DeadlineExceeded) && !time.Now().Before(c.deadline)
}

// setDeadline takes the caller's deadline from the request.
func (c *servedCall) setDeadline(m *wire.Message) {
	if wait, ok := m.Timeout(); ok {
		c.deadline = time.Now().Add(wait)
	}
}

// late returns errLate if the caller's deadline has passed, or the call was canceled as abandoned.
func (c *servedCall) late() error {
	if c.abandoned.Load() {
		return errLate
	}
	if c.deadline.IsZero() || time.Until(c.deadline) > 0 {
		return nil
	}
	return errLate
}

// errLate is the answer to a call that was not run because it came too late.
var errLate = python.ExceptionClass("builtins.TimeoutError").New("the caller does not wait any more: the call was not run")
