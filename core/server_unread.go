package core

import (
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// answerUnread answers a request that could not be read with an exception that gives the reason and
// marks the call as not executed.  It first discards the rest of the request, since a client that
// is still writing would otherwise see a closed connection.  On a plain connection it answers only
// oversized messages; other errors close the connection, as in Pyro5.  It returns false if nothing
// was answered and the connection must end.
func (dp *dispatcher) answerUnread(err error) bool {
	e, ok := errors.AsType[*wire.UnreadError](err)
	if !ok || e.Type != wire.MsgInvoke || e.Left > wire.MaxSendBytes || (!wire.IsTooLarge(err) && dp.conn.sendNotice.Load() == nil) {
		return false
	}
	s, ok := dp.conn.serializer(e.Serializer)
	if !ok || dp.conn.Discard(e.Left) != nil {
		return false
	}
	class := python.ProtocolError
	if wire.IsTooLarge(err) {
		class = python.MessageTooLargeError
	}
	m := wire.Message{Header: e.Header, Size: wire.HeaderBytes + int(e.BodyLen())}
	call := dp.newCall(dp.conn.ctx, m, s)
	call.observation = dp.observe(m.Size)
	start := len(dp.out)
	dp.replyError(call, m, s, class.New("%v", e.Err), notExecuted)
	call.observation.report(len(dp.out) - start)
	return true
}
