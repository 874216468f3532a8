package core

import (
	"context"
	"errors"
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/core/internal/iterator"
	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

// newCall makes the context of a method.
func (dp *dispatcher) newCall(ctx context.Context, m wire.Message, s python.Serializer) *servedCall {
	call := &servedCall{Context: ctx, conn: dp.conn, oneway: m.Flags&wire.FlagOneway != 0, info: CallInfo{
		Peer:          dp.conn.peer,
		TLS:           dp.conn.tls,
		Principal:     dp.conn.principal,
		Serializer:    s.Name(),
		Sequence:      m.Seq,
		CorrelationID: m.CorrelationID,
		Pyro4:         dp.conn.Pyro4 != nil,
		Native:        dp.conn.native,
	}}
	if m.Flags&wire.FlagCorrelationID == 0 {
		call.info.CorrelationID = wire.NewCorrelationID()
	}
	call.setAnnotations(m.AnnotationMap())
	call.takePushback(m.Flags)
	call.setDeadline(&m)
	return call
}

// answer serves a message that find has seen, and appends the reply, if any, to dp.out.  It returns
// false if the connection must be closed afterwards.
func (dp *dispatcher) answer(ctx context.Context, r *incoming) bool {
	switch {
	case len(r.Annotations) >= wire.CallIDBytes && dp.conn.cache != nil && !r.cached:
		return dp.answerCached(ctx, r)
	case r.direct:
		return dp.callDirect(r)
	case r.Type == wire.MsgPing:
		return dp.answerPing(r.Message) == nil
	case r.Type != wire.MsgInvoke:
		return false
	}
	s, ok := dp.conn.serializer(r.Serializer)
	if !ok {
		return false
	}
	call := dp.newCall(ctx, r.Message, s)
	call.number, call.waiting = r.call, r.waiting
	call.observation = dp.observe(r.Size)
	defer dp.observation.abandon()
	start := len(dp.out)
	goesOn := dp.invoke(call, r.Message, s)
	if call.observation == &dp.observation { // otherwise the call is asynchronous, or unobserved
		call.observation.report(len(dp.out) - start)
	}
	return goesOn
}

// invoke runs the method of a request and appends the reply to dp.out.
func (dp *dispatcher) invoke(call *servedCall, m wire.Message, s python.Serializer) bool {
	if dp.conn.refuses() && !call.oneway && !dp.continuesStream(m, s) {
		dp.replyError(call, m, s, python.ConnectionClosedError.New("server is shutting down"), notExecuted)
		return dp.conn.wantsMux && dp.conn.hasStreams()
	}
	r, err := dp.parseRequest(m, s)
	if err != nil {
		return dp.replyError(call, m, s, requestError(err), notExecuted)
	}
	call.info.Object, call.info.Method = r.Object, r.Method
	o := dp.conn.daemon.object(r.Object)
	if o == nil {
		return dp.replyError(call, m, s, errUnknownObject(), notExecuted)
	}
	if o.needsOrder(&r, m.Flags) {
		if r, err = o.parseInOrder(m, s); err != nil {
			return dp.replyError(call, m, s, requestError(err), nil)
		}
	}
	call.observation.of(o.observed.unknown)
	call.observation.meter(call)
	if err := dp.conn.checkGate(call, o, r, m.Flags); err != nil {
		return dp.replyError(call, m, s, err, nil)
	}
	if dp.conn.daemon.opts.CancelAbandoned && r.Object != daemonID && o.mayCancel(r.Method, m.Flags) {
		defer call.watchCaller()()
	}
	if err := call.late(); err != nil {
		return dp.replyError(call, m, s, err, notExecuted)
	}
	o, done, err := dp.conn.serving(call, o)
	if err != nil {
		return dp.replyError(call, m, s, err, nil)
	}
	if m.Flags&(wire.FlagOneway|wire.FlagBatch) == wire.FlagOneway && r.Method != "__setattr__" && r.Method != "__getattr__" {
		if r.Object == daemonID && r.Method == closeStreamMethod {
			defer done()
			return dp.closeStreamOneway(call, o, r)
		}
		return dp.startOneway(call, o, r, done)
	}
	defer func() { done() }()
	attribute := o.attributeLock(r.Method, m.Flags)
	if err := o.enter(call, attribute); err != nil {
		if busy, ok := err.(*callmeta.PushbackError); ok {
			return dp.replyWithPushback(call, m, s, busy)
		}
		return dp.replyError(call, m, s, err, notExecuted)
	}
	// The lock is held until the result is encoded, because the result may share memory with the
	// object.
	defer o.leave(attribute)
	result, err := o.run(call, r, m.Flags)
	if err != nil {
		if r.Object != daemonID { // not user code; streams report their own errors
			dp.conn.daemon.callFailed(call, err)
		}
		return dp.replyError(call, m, s, err, nil)
	}
	if iterator.Is(reflect.TypeOf(result)) {
		end := done // deferred to the end of the stream
		done = func() {}
		return dp.replyStream(call, m, s, o, result, end)
	}
	return dp.replyResult(call, m, s, result)
}

// parseRequest decodes a request.  The content of a blob stays encoded.
func (dp *dispatcher) parseRequest(m wire.Message, s python.Serializer) (python.Request, error) {
	if m.Flags&wire.FlagKeepSerialized != 0 {
		return blobRequest(m, s)
	}
	return s.ParseRequest(m.Payload)
}

// requestError returns the exception for an unreadable request: a ValueError, unless the serializer
// chose a class.
func requestError(err error) error {
	if _, ok := errors.AsType[*python.Exception](err); ok {
		return err
	}
	return python.ValueError.New("%v", err)
}

// startOneway runs a oneway call on a worker, as soon as the client's quota allows.  It returns
// false if the daemon was closed meanwhile.
func (dp *dispatcher) startOneway(call *servedCall, o *object, r python.Request, done func()) bool {
	place, ok := dp.conn.quota.Begin(call.Done())
	if !ok {
		done()
		call.observation.ends(CallNotExecuted)
		return false
	}
	d, client, taken := dp.conn.daemon, dp.conn.quota, dp.taken // dp moves on to other calls
	dp.taken = 0
	call.async, call.observation = true, call.observation.detach()
	d.running.Add(1)
	d.workers.start(func() {
		defer d.running.Done()
		defer place.End()
		defer client.GiveMemory(taken)
		defer call.observation.report(0)
		defer done()
		defer call.end()
		if o.enter(call, nil) != nil {
			call.takeCancel()()
			call.observation.ends(CallNotExecuted)
			return
		}
		defer o.leave(nil)
		_, err := o.run(call, r, 0)
		call.takeCancel()()
		if err != nil {
			d.callFailed(call, err)
			call.observation.failsWith(call.info.Object, err)
			d.logUnseen(call, err)
		}
	})
	return true
}

// run executes a request, and turns a panic into an exception.
func (o *object) run(call *servedCall, r python.Request, flags uint16) (result any, err error) {
	defer func() {
		if p := recover(); p != nil {
			result, err = nil, traceback.OfPanic(p)
		}
	}()
	switch {
	case flags&wire.FlagBatch != 0:
		call.observation.of(o.observed.batch)
		return o.runBatch(call, r.Args)
	case r.Method == "__getattr__":
		call.observation.of(o.observed.read)
		return o.readAttribute(call, r.Args)
	case r.Method == "__setattr__":
		call.observation.of(o.observed.write)
		return nil, o.writeAttribute(call, r.Args)
	}
	m, err := o.method(r.Method)
	if err != nil {
		return nil, err
	}
	call.observation.of(m.observer)
	if m.Streams {
		call.beginStream()
		defer func() {
			if !iterator.Is(reflect.TypeOf(result)) {
				call.takeCancel()()
			}
		}()
	}
	return m.run(call, r.Args, r.Kwargs)
}

func (m *method) run(call *servedCall, args []any, kwargs map[string]any) (any, error) {
	values, err := m.Bind(args, kwargs)
	if err != nil {
		return nil, err
	}
	if number, ok := call.info.Annotations[once.Annotation]; ok && m.resultsByKey != nil {
		return m.resultsByKey.Run(call, number, func(ctx context.Context) (any, error) { return m.Run(ctx, values) })
	}
	return m.Run(call, values)
}

func (o *object) readAttribute(call *servedCall, args []any) (any, error) {
	name, err := attributeName(args, 1)
	if err != nil {
		return nil, err
	}
	a, err := o.attribute(name)
	if err != nil {
		return nil, err
	}
	return a.Read(call)
}

func (o *object) writeAttribute(call *servedCall, args []any) error {
	name, err := attributeName(args, 2)
	if err != nil {
		return err
	}
	a, err := o.attribute(name)
	if err != nil {
		return err
	}
	if a.Write == nil {
		return errUnexposed(name)
	}
	return a.Write(call, args[1])
}
