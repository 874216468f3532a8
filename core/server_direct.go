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
	"github.com/pyro-cluster/pyro-cluster/core/once"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// msgpackID is the serializer that calls without boxing are made for.
const msgpackID = 4

// incoming is a message of a client, and what the server found out about it. It goes along all the
// way: a request is read, its method found and run, and the reply written. Functions pass it on by
// pointer, since copying it costs more than reading it.
type incoming struct {
	wire.Message
	method *method // nil if that cannot be told from the start of the message
	direct bool    // method is run without boxing, with args
	cached bool    // the answer is about to be kept
	call   uint64  // what the client numbers it by, if the answer is kept
	args   msgpack.Arguments
}

// find finds the method of a request, if it is enough to look at the start of the message.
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

// accept makes known the method of a request, whose arguments are in args.
func (dp *dispatcher) accept(r *incoming, known *target, args []byte) {
	method := known.method
	r.method = method
	r.direct = known.direct && r.Flags&^(wire.FlagCorrelationID|wire.FlagOneway) == 0 && !dp.conn.daemon.draining.Load() &&
		(method.numbered == nil || !r.HasAnnotation(once.Annotation)) &&
		r.args.Scan(args) && method.takes(r.args.N) &&
		// A Go value keeps the general path for oneway calls, which get a goroutine each there, and
		// for arguments that may fail to decode, which are rejected as not executed.
		(method.Direct != nil || r.Flags&wire.FlagOneway == 0 && r.args.IsPlain())
}

// takes reports whether the method can be called with n positional arguments.
func (m *method) takes(n int) bool { return n == len(m.Params) || m.Variadic && n > len(m.Params) }

// target is a method that was called before, so that it is found without a search: the next request
// begins with the same bytes, mostly, or has the method's number.
type target struct {
	method  *method
	direct  bool   // it can be run without boxing
	target  []byte // how the payload of its requests begins
	version uint64 // of the daemon's objects
}

// lookup makes t the method that a payload begins with; false if there is none.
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
	direct := method.RunsEncoded() && !method.Streams && o.serial == nil && o.instances == nil && o.idle == nil
	*t = target{method, direct, append(t.target[:0], payload[:n]...), version}
	return true
}

// callDirect runs a method without boxing and appends the reply to c.out, if there is to be one.
func (dp *dispatcher) callDirect(r *incoming) (goesOn bool) {
	call := dp.nextCall(&r.Message, r.method)
	call.number = r.call
	var observed *observation
	if dp.conn.daemon.unknown != nil {
		observed = dp.observe(r.Size)
		observed.of(r.method.observer)
	}
	if r.Flags&wire.FlagOneway != 0 {
		if dp.callOneway(call, &r.args) != nil {
			observed.ends(CallException)
		}
		observed.report(0)
		return true
	}
	start := len(dp.out)
	dp.load(r.method, &r.args)
	e := &dp.result
	message := start // in which the reply goes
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
		if dp.pack.End == len(dp.out) && len(dp.out) > value { // the header is that of many
			start = value - wire.PackedValueBytes
		}
		observed.report(len(dp.out) - start + len(dp.large))
	}
	return goesOn
}

// load makes these arguments what the method reads, and the end of c.out the place for its result.
func (dp *dispatcher) load(m *method, args *msgpack.Arguments) {
	a := &dp.args // of which nothing else was ever set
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
	dp.load(call.method, args)
	err := dp.runDirect(call, call.method)
	dp.out = dp.result.B[:len(dp.out)]
	if err != nil {
		dp.conn.daemon.callFailed(call, err)
		dp.conn.daemon.logUnseen(call.served(), err)
	}
	if call.bounded() || call.full.Load() != nil {
		call.end() // or else nobody can tell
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

// runDirect turns a panic into an exception.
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

// finishDirect makes the reply of a result that c.result has written from value on, with room for
// what belongs before it from start on: a part of the packed message that begins at message, or a
// message of its own.
func (dp *dispatcher) finishDirect(call *directCall, r *incoming, start, message, value int) bool {
	e := &dp.result
	switch {
	case e.Failed != nil:
		dp.out = e.B[:start]
		return dp.failDirect(call, r, errResult(r.method.Name, e.Failed), nil)
	case e.N > 1 || e.N < 0:
		dp.out = e.B[:start]
		return dp.failDirect(call, r, r.method.ErrResultCount(e.N), nil)
	case e.N == 0:
		e.Nil()
	}
	a := call.end()
	if dp.conn.packs {
		if a == nil && e.Large == nil && len(e.B)-value <= wire.MaxPackedPart {
			dp.out = e.B
			dp.pack.Value(e.B, r.Seq, message, value)
			return true
		}
		e.B = slices.Replace(e.B, start, value, emptyHeader[:]...)
		e.Cut += wire.HeaderBytes - (value - start)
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

// finishSpecial is finishDirect for a reply with annotations, or one that is compressed.
func (dp *dispatcher) finishSpecial(call *directCall, r *incoming, start int, a Annotations) bool {
	dp.result.Join()
	payload := append([]byte(nil), dp.result.B[start+wire.HeaderBytes:]...)
	out, err := wire.AppendMessage(dp.result.B[:start], replyHeader(&r.Message, call.correlationID), a, payload)
	if err != nil {
		dp.out = out[:start]
		return dp.failDirect(call, r, err, nil)
	}
	if dp.out = out; dp.conn.daemon.opts.Compress {
		dp.out = wire.CompressMessage(dp.out, start)
	}
	return true
}

// timedOut reports whether an error is that the caller's time is over.
func (c *servedCall) timedOut(err error) bool {
	return !c.deadline.IsZero() && errors.Is(err, context.DeadlineExceeded) && !time.Now().Before(c.deadline)
}

// setDeadline gives a call the time that its caller has left.
func (c *servedCall) setDeadline(m *wire.Message) {
	if wait, ok := m.Timeout(); ok {
		c.deadline = time.Now().Add(wait)
	}
}

// late returns an error if nobody waits for the call any more.
func (c *servedCall) late() error {
	if c.deadline.IsZero() || time.Until(c.deadline) > 0 {
		return nil
	}
	return errLate
}

// errLate is the answer to a call that was not run because it came too late.
var errLate = python.ExceptionClass("builtins.TimeoutError").New("the caller does not wait any more: the call was not run")
