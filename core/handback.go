package core

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/corehook"
	"github.com/pyro-cluster/pyro-cluster/internal/errcode"
)

// This file has both ends of annotation PCHB.  A client that could call another server asks a busy
// one to hand the call back, instead of queueing it.  Package failover decides when to ask.

// withHandBack returns a context whose call asks to be handed back, if its server offers that.
func withHandBack(ctx context.Context) context.Context {
	ctx, out := extendCallMeta(ctx)
	out.mayHandBack = true
	return ctx
}

// offersHandBack reports whether the server offered to hand calls back when the proxy last
// connected.
func (p *Proxy) offersHandBack() bool {
	known := p.known.Load()
	return known != nil && known.handsBack
}

// askForHandBack returns the metadata to send with a call that may be handed back.
func (c *clientConn) askForHandBack(meta *callMeta, flags uint16) *callMeta {
	if !c.members.handsBack || flags&(wire.FlagOneway|wire.FlagBatch) != 0 {
		return meta
	}
	return meta.with(wire.AnnotationHandBack, nil)
}

// markHandedBack returns the exception of a reply, as a [corehook.HandedBack] if the reply says so.
func markHandedBack(e *python.Exception, reply wire.Message) error {
	data, _ := reply.Annotation(wire.AnnotationHandBack)
	if !e.NotExecuted || len(data) < 8 {
		return e
	}
	return &corehook.HandedBack{Err: e, Wait: readMillis(data), Step: readMillis(data[4:])}
}

func isHandedBack(err error) bool {
	_, ok := errors.AsType[*corehook.HandedBack](err)
	return ok
}

// handsBack reports whether the object hands calls back.  One with sessions does not, because no
// other server has the caller's instance.
func (o *object) handsBack() bool { return o.serial != nil && !o.hasSessions() }

// takeHandBack notes whether the client asks for the call to be handed back.  It removes the
// annotation, so that a method which passes its annotations on does not ask for the same.
func (c *servedCall) takeHandBack(flags uint16) {
	if _, asked := c.info.Annotations[wire.AnnotationHandBack]; asked {
		delete(c.info.Annotations, wire.AnnotationHandBack)
		c.mayHandBack = c.conn.handsBack && flags&(wire.FlagOneway|wire.FlagBatch) == 0
	}
}

// errBusy is the exception of a call that is handed back.
var errBusy = errcode.Overloaded.New("no worker is free, and the call was handed back")

// replyHandedBack hands a call back.  That is no refusal, so the call is left out of the statistics.
func (dp *dispatcher) replyHandedBack(call *servedCall, m wire.Message, s python.Serializer, busy *corehook.HandedBack) bool {
	call.observation.discard()
	return dp.replyError(call, m, s, errBusy, Annotations{
		wire.AnnotationNotExecuted: nil,
		wire.AnnotationHandBack:    appendMillis(appendMillis(nil, busy.Wait), busy.Step),
	})
}

// appendMillis rounds up, since zero means that there is no estimate.
func appendMillis(data []byte, d time.Duration) []byte {
	millis := (d + time.Millisecond - 1).Milliseconds()
	return binary.BigEndian.AppendUint32(data, uint32(min(millis, math.MaxUint32)))
}

func readMillis(data []byte) time.Duration {
	return time.Duration(binary.BigEndian.Uint32(data)) * time.Millisecond
}
