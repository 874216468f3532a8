package failover

import (
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// A member declines a call if the method returns [core.Unavailable], or raises an exception of
// [Options].RetryOn.  The member works, but something that its method needs does not, so another member
// may do better.  The cause is often shared, as a database is.  A declined call therefore asks each
// member only once, and never waits for another round or for a token of the retry budget.

// maxDeclines is how many members may decline one call.
const maxDeclines = 5

// retryClasses returns the exception classes after which an attempt at r goes to another member.
func (c *call) retryClasses(r *replica, contract expose.Contract) exceptionClasses {
	if len(c.p.opts.RetryOn) == 0 || !mayRetryException(contract) || r.isReplicated.Load() {
		return nil
	}
	if c.req.key != anyMember || c.req.kind == batch || c.req.kind == oneway || c.req.kind == forward {
		return nil
	}
	classes, _ := c.p.checkOptions()
	return classes
}

// mayRetryException reports whether a method may run again after it has raised.
func mayRetryException(contract expose.Contract) bool {
	return contract.Repeat() == expose.ReadOnly || contract.Repeat() == expose.Idempotent
}

// exceptionClasses are the classes of [Options].RetryOn.
type exceptionClasses []python.ExceptionClass

// isDecline reports whether a member has declined a call with err.  A denial and a refused argument do
// not count, because they are the caller's fault at every member.
func isDecline(err error, retryOn exceptionClasses) bool {
	e, ok := outermost(err).(*python.Exception)
	if !ok {
		return false
	}
	meaning := classifyRemote(e)
	if meaning.unavailable {
		return true
	}
	if meaning.outcome != core.CallException || errcode.IsDenial(e) || errcode.IsInvalidArgument(e) {
		return false
	}
	return slices.ContainsFunc(retryOn, func(class python.ExceptionClass) bool { return e.Is(class) })
}

// decline is conclude for an attempt that its member has declined.  The attempt keeps its token of the
// retry budget, or else members that all decline would multiply the load.
func (c *call) decline(ctx context.Context, a *attempt) (done bool, err error) {
	c.p.succeeded(ctx, a.member, a.sent, true)
	c.score(ctx, a.member, a.start, core.CallException)
	c.recordDecline(a.member, a.err)
	c.last, c.tried = a.err, append(c.tried, a.member)
	hasStateThere := c.req.key != anyMember || errcode.HasSession(a.err)
	if hasStateThere {
		return true, c.failDeclined(ctx)
	}
	return false, nil
}

// pickAfterDecline chooses the next member for a declined call.  It returns nil if none is left.
// Unlike other retries, the call does not fall back on members that do not answer.  It does fall back on
// outliers, which may have recovered, or may only be slow.
func (c *call) pickAfterDecline(v *view, now int64) *replica {
	excluded := slices.Concat(c.tried, c.declined)
	for i := range v.candidates {
		if r := v.candidates[i].replica; r.isEjected(now) {
			excluded = append(excluded, r)
		}
	}
	return c.p.pick(v, excluded, now, c.req.key, c.req.name)
}

// refusalIn returns the last member's exception if a call has failed as unavailable, and otherwise nil.
func refusalIn(err error) *python.Exception {
	failed, ok := outermost(err).(*CallError)
	if !ok || failed.Outcome != core.CallNotExecuted || !classify(failed.Err).unavailable {
		return nil
	}
	refusal, _ := outermost(failed.Err).(*python.Exception)
	return refusal
}

// failDeclined returns the error of a declined call that no further member may take.
func (c *call) failDeclined(ctx context.Context) error {
	if c.raised != nil && !c.mayHaveRun() {
		return c.raised
	}
	return c.fail(ctx, c.lastDecline)
}
