package core

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// This file implements both ends of pushback (annotation PCHB).  A client that could call another
// server asks a busy server to reject the call instead of queueing it.  Package
// failover decides when to ask.

// OffersPushback reports whether the server offered pushback when the proxy last connected.  Such a
// server can reject a call while all its workers are busy, so that package failover tries another.
func (p *Proxy) OffersPushback() bool {
	known := p.known.Load()
	return known != nil && known.supportsPushback
}

// askForPushback returns meta with the pushback annotation added, unless the server lacks support or
// the call is oneway or a batch.
func (c *clientConn) askForPushback(meta *callMeta, flags uint16) *callMeta {
	if !c.members.supportsPushback || flags&(wire.FlagOneway|wire.FlagBatch) != 0 {
		return meta
	}
	return meta.with(wire.AnnotationPushback, nil)
}

// markPushback returns e, wrapped in a [callmeta.PushbackError] if the reply is a pushback.
func markPushback(e *python.Exception, reply wire.Message) error {
	data, _ := reply.Annotation(wire.AnnotationPushback)
	if !e.NotExecuted || len(data) < 8 {
		return e
	}
	runsSameMethod := len(data) > 8 && data[8] == 1
	return &callmeta.PushbackError{Err: e, Wait: readMillis(data), Step: readMillis(data[4:]), RunsSameMethod: runsSameMethod}
}

func isPushedBack(err error) bool {
	_, ok := errors.AsType[*callmeta.PushbackError](err)
	return ok
}

// supportsPushback reports whether the object supports pushback.  An object with session instances does
// not, because no other server has the caller's instance.
func (o *object) supportsPushback() bool { return o.serial != nil && !o.hasSessions() }

// takePushback records whether the client asks for pushback.  It removes the annotation, or else a
// method that forwards its annotations would ask for pushback on its nested calls.
func (c *servedCall) takePushback(flags uint16) {
	if _, asked := c.info.Annotations[wire.AnnotationPushback]; asked {
		delete(c.info.Annotations, wire.AnnotationPushback)
		c.mayPushBack = c.conn.supportsPushback && flags&(wire.FlagOneway|wire.FlagBatch) == 0
	}
}

// errBusy is the exception in a pushback reply.
var errBusy = errcode.Overloaded.New("no worker is free, and the call was handed back")

// replyWithPushback answers a call with pushback.  Pushback is not a failure, so the call is left out
// of the statistics.
func (dp *dispatcher) replyWithPushback(call *servedCall, m wire.Message, s python.Serializer, busy *callmeta.PushbackError) bool {
	call.observation.discard()
	forecast := appendMillis(appendMillis(nil, busy.Wait), busy.Step)
	if busy.RunsSameMethod {
		forecast = append(forecast, 1)
	}
	return dp.replyError(call, m, s, errBusy, Annotations{
		wire.AnnotationNotExecuted: nil,
		wire.AnnotationPushback:    forecast,
	})
}

// appendMillis appends d in milliseconds.  It rounds up, because zero means "no estimate".
func appendMillis(data []byte, d time.Duration) []byte {
	millis := (d + time.Millisecond - 1).Milliseconds()
	return binary.BigEndian.AppendUint32(data, uint32(min(millis, math.MaxUint32)))
}

func readMillis(data []byte) time.Duration {
	return time.Duration(binary.BigEndian.Uint32(data)) * time.Millisecond
}
