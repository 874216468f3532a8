package core

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

func (dp *dispatcher) answerPing(m wire.Message) error {
	if dp.conn.cache != nil && m.HasAnnotation(wire.AnnotationReplyCache) {
		dp.conn.cache.Confirm()
	}
	h := wire.Header{Type: wire.MsgPing, Serializer: m.Serializer, Seq: m.Seq, Flags: wire.FlagCorrelationID, CorrelationID: m.CorrelationID}
	if m.Flags&wire.FlagCorrelationID == 0 {
		h.CorrelationID = wire.NewCorrelationID()
	}
	start := len(dp.out)
	var err error
	dp.out, err = wire.AppendMessage(dp.out, h, dp.conn.answerHealthCheck(m), []byte("pong"))
	if err == nil && dp.conn.Pyro4 != nil {
		dp.out, err = dp.conn.Pyro4.Translate(dp.out, start)
	}
	return err
}

// logPanic reports an error that is a panic, with the stack.
func (d *Daemon) logPanic(call *servedCall, err error) (wasPanic bool) {
	p, wasPanic := errors.AsType[*traceback.Panic](err)
	if wasPanic {
		d.panics.Record(call, call.info.Method, slog.String("object", call.info.Object),
			slog.Any("error", err), call.traceID(), slog.Any("stack", p.Traceback))
	}
	return wasPanic
}

// logUnseen logs the error of a oneway call.
func (d *Daemon) logUnseen(call *servedCall, err error) {
	if d.logPanic(call, err) {
		return
	}
	d.opts.Logger.LogAttrs(call, slog.LevelWarn, "oneway call failed", slog.String("object", call.info.Object),
		slog.String("method", call.info.Method), slog.Any("peer", call.info.Peer), call.traceID(), slog.Any("error", err))
}

// sourceOf returns the traceback line for the definition of the called method, or nil.
func (d *Daemon) sourceOf(call *servedCall) []string {
	if o := d.object(call.info.Object); o != nil {
		if m, err := o.method(call.info.Method); err == nil {
			return m.Place()
		}
	}
	return nil
}

// replyResult answers with a value, or with an exception if the serializer does not take it.
func (dp *dispatcher) replyResult(call *servedCall, m wire.Message, s python.Serializer, result any) bool {
	if m.Flags&wire.FlagOneway != 0 {
		return true
	}
	h := call.replyHeader(m)
	h.Flags |= m.Flags & wire.FlagBatch
	err := dp.prepare(h, call.takeReply(), s, result)
	if err == nil {
		return true
	}
	dp.conn.daemon.logPanic(call, err)
	return dp.replyError(call, m, s, errResult(call.info.Method, err), nil)
}

// errResult is the exception for a result that the serializer cannot express.
func errResult(method string, err error) error {
	return python.SerializeError.New("result of %s() cannot be sent: %v", method, err)
}

// replyHeader returns the header of a result, which always carries the correlation id.
func (c *servedCall) replyHeader(m wire.Message) wire.Header {
	return replyHeader(&m, c.info.CorrelationID)
}

func replyHeader(m *wire.Message, correlationID [16]byte) wire.Header {
	return wire.Header{
		Type:          wire.MsgResult,
		Serializer:    m.Serializer,
		Seq:           m.Seq,
		Flags:         wire.FlagCorrelationID,
		CorrelationID: correlationID,
	}
}

// replyError answers with an exception, and reports whether the connection stays open.  After a
// CommunicationError or SecurityError it does not, because stock clients and servers drop theirs
// then.  (A stock server does not even send a CommunicationError; here the client learns the
// reason.) A SerializeError concerns only a value, so the connection stays.
func (dp *dispatcher) replyError(call *servedCall, m wire.Message, s python.Serializer, err error, a Annotations) bool {
	if refusal, ok := err.(*servedcall.NotRunError); ok {
		err, a = refusal.Err, notExecuted
	}
	unavailable, isUnavailable := errcode.AsUnavailable(err)
	if isUnavailable {
		err, a = dp.conn.daemon.refusalOf(call, unavailable), notExecuted
	}
	_, rejected := a[wire.AnnotationNotExecuted]
	sent := err
	if !rejected {
		sent = errcode.OfMethod(err)
	}
	e := traceback.Exception(sent, dp.conn.daemon.sourceOf(call)...)
	call.observation.fails(call.info.Object, e)
	if isUnavailable {
		call.observation.failsWith(call.info.Object, unavailable)
	} else if rejected {
		call.observation.ends(CallNotExecuted)
	}
	if rejected && !dp.conn.native {
		a = nil
	}
	if m.Flags&wire.FlagOneway == 0 {
		dp.conn.daemon.logPanic(call, err)
	}
	goesOn := e.Is(python.SerializeError) || (!e.Is(python.CommunicationError) && !e.Is(python.SecurityError))
	if m.Flags&wire.FlagOneway != 0 {
		dp.conn.daemon.logUnseen(call, err)
		return goesOn
	}
	own := call.takeReply()
	if a == nil {
		a = own
	}
	if call.timedOut(err) {
		a = maps.Clone(a)
		if a == nil {
			a = make(Annotations, 1)
		}
		a[wire.AnnotationDeadline] = nil // the method gave up because its caller's time was over
	}
	h := call.replyHeader(m)
	h.Flags |= wire.FlagException
	if encodeErr := dp.prepare(h, a, s, e); encodeErr != nil {
		dp.conn.daemon.logPanic(call, encodeErr)
		text := fmt.Sprintf("Error serializing exception: %v. Original exception: %s", encodeErr, e.Error())
		generic := python.PyroError.New("%s", text)
		generic.Traceback = append(slices.Clone(e.Traceback), generic.Error()+"\n")
		return dp.prepare(h, nil, s, generic) == nil && goesOn
	}
	return goesOn
}

// prepare appends a message with value to dp.out.  After an error, dp.out is unchanged.
func (dp *dispatcher) prepare(h wire.Header, a Annotations, s python.Serializer, value any) (err error) {
	start := len(dp.out)
	defer func() {
		if p := recover(); p != nil { // a method of the value, such as MarshalPython, has panicked
			err = traceback.OfPanic(p)
		}
		if err != nil {
			dp.out = dp.out[:start]
		}
	}()
	if dp.out, err = wire.BeginMessage(dp.out, a); err != nil {
		return err
	}
	h.AnnotationsLen = uint32(wire.AnnotationsBytes(a))
	if dp.out, err = s.AppendValue(dp.out, value); err != nil {
		return err
	}
	if err := wire.FinishMessage(dp.out[start:], &h); err != nil {
		return err
	}
	if dp.conn.daemon.opts.Compress {
		dp.out = wire.CompressMessage(dp.out, start)
	}
	if dp.conn.Pyro4 != nil {
		dp.out, err = dp.conn.Pyro4.Translate(dp.out, start)
	}
	return err
}

// notExecuted are the annotations of a reply whose method did not run.
var notExecuted = Annotations{wire.AnnotationNotExecuted: nil}
