package failover

import (
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/protocol/errcode"
)

// A member declines a call if it raises an exception of [Options].RetryOn.  The member works, but
// something that its method needs does not, so another member may do better.  The cause is often
// shared, as a database is.  A declined call therefore asks each member only once, and never waits
// for another round or for a token of the retry budget.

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

// declines reports whether the method has raised an exception of one of the classes.  A denial and a
// refused argument do not count, because they are the caller's fault at every member.
func (classes exceptionClasses) declines(err error) bool {
	if len(classes) == 0 {
		return false
	}
	e, ok := outermost(err).(*python.Exception)
	if !ok || classifyRemote(e).outcome != core.CallException {
		return false
	}
	if errcode.IsDenial(e) || errcode.IsInvalidArgument(e) {
		return false
	}
	return slices.ContainsFunc(classes, func(class python.ExceptionClass) bool { return e.Is(class) })
}

// decline ends an attempt that its member has declined.  The attempt keeps its token of the retry
// budget, or else members that all decline would multiply the load.
func (c *call) decline(ctx context.Context, a *attempt) {
	c.p.succeeded(ctx, a.member, a.sent, true)
	c.score(ctx, a.member, a.start, core.CallException)
	c.recordDecline(a.member, a.err)
	c.last, c.tried = a.err, append(c.tried, a.member)
}

// pickAfterDecline chooses the next member for a declined call.  It returns nil if none is left.
// Unlike other retries, the call does not fall back on ejected members.
func (c *call) pickAfterDecline(v *view, now int64) *replica {
	excluded := slices.Concat(c.tried, c.declined)
	for i := range v.candidates {
		if r := v.candidates[i].replica; r.isEjected(now) {
			excluded = append(excluded, r)
		}
	}
	return c.p.pick(v, excluded, now, c.req.key, c.req.name)
}

// failDeclined returns the error of a declined call that no further member may take.
func (c *call) failDeclined(ctx context.Context) error {
	if c.raised != nil && !c.mayHaveRun() {
		return c.raised
	}
	return c.fail(ctx, c.lastDecline)
}
