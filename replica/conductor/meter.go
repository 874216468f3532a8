package conductor

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/internal/memberstats"
)

// meteredCall is a call that the leader counts, so that the status can judge its object.
type meteredCall struct {
	call        memberstats.Call
	began       time.Time
	hasDeadline bool
}

func (v *supervisor) beginMetered(q *leaderRequest) meteredCall {
	now := time.Now()
	return meteredCall{v.meter.Begin(now, q.deadline), now, !q.deadline.IsZero()}
}

// errRaised stands for any exception of a method.  Its text is not needed, and may be private.
var errRaised = errors.New("the method has raised an exception")

func (m *meteredCall) end(ctx context.Context, answer []byte, err error) {
	took := time.Since(m.began)
	isResent := errors.Is(err, errNotLeading) || errors.Is(err, errOtherMode) || err == errNotReadOnly
	switch {
	case err == nil && isException(answer):
		m.call.End(took, false, errRaised)
	case err == nil:
		m.call.End(took, false, nil)
	case isResent:
		m.call.Discard()
	case ctx.Err() == nil:
		m.call.End(took, true, err)
	case m.hasDeadline:
		m.call.Abandon(took)
	default:
		// A node that forwards a slow call gives up from time to time, and asks again.  Without a
		// deadline that looks like a caller's timeout, so such calls are left to the stallClock.
		m.call.Discard()
	}
}

func isException(answer []byte) bool {
	reply, err := pipeline.ParseReply(answer)
	return err == nil && reply.Err() != nil
}
