package conductor

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/memberstats"
)

// meteredCall is a call that the leader measures, so that the status can evaluate the object's
// health.
type meteredCall struct {
	call        memberstats.Call
	began       time.Time
	hasDeadline bool
}

func (v *supervisor) beginMetered(q *leaderRequest) meteredCall {
	now := time.Now()
	return meteredCall{v.meter.Begin(now, q.deadline), now, !q.deadline.IsZero()}
}

func (m *meteredCall) end(ctx context.Context, answer []byte, err error) {
	took := time.Since(m.began)
	isResent := errors.Is(err, errNotLeading) || err == errNotReadOnly
	switch {
	case err == nil:
		m.call.End(took, false, raisedIn(answer))
	case isResent:
		m.call.Discard()
	case ctx.Err() == nil:
		m.call.End(took, true, err)
	case m.hasDeadline:
		m.call.Abandon(took)
	default:
		// A node that forwards a slow call periodically cancels its request and sends it again.
		// Without a deadline, the leader cannot tell this from a caller's timeout, so it leaves such
		// calls to the stallClock.
		m.call.Discard()
	}
}

// raisedIn returns the exception in an answer, or nil.  It leaves out the text, which may be private.
func raisedIn(answer []byte) error {
	reply, err := pipeline.ParseReply(answer)
	if err != nil {
		return nil
	}
	if err := reply.Err(); err != nil {
		return &python.Exception{Class: python.ExceptionOf(err).Class}
	}
	return nil
}
