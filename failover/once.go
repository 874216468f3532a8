package failover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/sockerr"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
)

// A call of an [expose.Once] method is never retried blindly.  After a lost reply, the proxy
// queries a reply cache for the outcome: that of the member that was called, or that of another
// member which shares its cache directory.  The call is retried only if it did not run, and never
// will.

// outcomeResolver is an endpoint that can query the outcome of a call; a *core.Proxy is one.
type outcomeResolver interface {
	Resolve(ctx context.Context, id core.CallID, out any) error
	ResolveInvocation(ctx context.Context, id core.CallID, v *core.Invocation) error
}

const (
	// askTimeout bounds the query to one member, since others may know the outcome too.  It doubles
	// with each round.
	askTimeout = 100 * time.Millisecond
	// neighborTimeout bounds the query of askNeighbor.
	neighborTimeout = 5 * time.Millisecond
	// maxAsked bounds the other members that are asked in one round.
	maxAsked = 16
)

// resolveOutcome queries the outcome of a call that r has not answered.  If that ends the call,
// done is true and err is its result.  unknownBefore is c.unknown without this attempt.
func (c *call) resolveOutcome(ctx context.Context, r *replica, id core.CallID, unknownBefore []*replica) (done bool, err error) {
	lost := c.last
	if !c.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, c.deadline)
		defer cancel()
	}
	err, known := c.askNeighbor(ctx, r, id)
	timeouts := backoff.New(askTimeout, 10*askTimeout)
	for {
		timeout := timeouts.Next()
		if ended := c.ended(ctx); ended != nil && !known {
			return true, c.fail(ctx, join(ended, lost))
		}
		if !known {
			err, known = c.askAround(ctx, r, id, timeout)
		}
		switch {
		case known && core.OutcomeOf(err) == core.CallNotExecuted:
			if err := c.crashError(ctx); err != nil {
				return true, c.fail(ctx, err)
			}
			c.unknown = unknownBefore
			c.tried = append(c.tried, r)
			c.p.refetch(c.p.now())
			return false, nil
		case known && core.OutcomeOf(err) != core.CallUnknown:
			c.p.budget.refund(c.attempts - 1)
			return true, err
		case known:
			return true, c.fail(ctx, join(err, lost))
		}
		if errors.Is(err, core.ErrStillRuns) {
			c.wait(ctx, backoffBase)
		} else {
			c.sleep(ctx)
		}
	}
}

// askNeighbor briefly queries one other member after the connection to r broke, which usually means
// that r's process died.  The neighbor finds the call in the shared directory at once, whereas the
// callers would try to reconnect to r one after the other.  Only a result or "never runs" is final
// here, since r may be alive and know more.
func (c *call) askNeighbor(ctx context.Context, r *replica, id core.CallID) (err error, known bool) {
	id, others := id.WithoutNotes(), c.others(r)
	if !isDisconnect(c.last) || !id.IsShared() || len(others) == 0 {
		return nil, false
	}
	err = c.ask(ctx, others[0], id, neighborTimeout)
	e, _ := errors.AsType[*core.ResolveError](err)
	return err, err == nil || (e != nil && e.Outcome == core.CallNotExecuted)
}

// askAround queries the member that was called, and the others if they may know the call. known
// reports that the answer is final.
func (c *call) askAround(ctx context.Context, r *replica, id core.CallID, timeout time.Duration) (err error, known bool) {
	hangs := errors.Is(c.last, core.ErrSilent)
	if hangs { // query r last, since it would probably time out
		if err := c.askOthers(ctx, r, id, timeout); isFinal(err) {
			return err, true
		}
	}
	own := c.ask(ctx, r, id, timeout)
	switch {
	case isFinal(own):
		return own, true
	case errors.Is(own, core.ErrStillRuns): // no other member can know more
		return own, false
	case !hangs:
		if err := c.askOthers(ctx, r, id, timeout); isFinal(err) {
			return err, true
		}
	}
	if id.IsNoted() { // some member will be able to check with Options.Outcome
		return own, false
	}
	// The outcome is lost for good if r does not know the call, because r restarted or the entry
	// expired, or if r's process has ended and its cache was in memory.
	gone := errors.Is(own, core.ErrUnknownCall) || (!id.IsShared() && sockerr.IsRefused(own))
	return own, gone
}

var errUnknownCall = &core.ResolveError{Outcome: core.CallUnknown, Err: core.ErrUnknownCall}

// askOthers asks the other members until one knows what became of the call.
func (c *call) askOthers(ctx context.Context, r *replica, id core.CallID, timeout time.Duration) (err error) {
	err = errUnknownCall
	if !id.IsShared() {
		return err
	}
	for _, other := range c.others(r) {
		err = c.ask(ctx, other, id, timeout)
		if isFinal(err) {
			break
		}
	}
	return err
}

// ask queries one member for the outcome of the call.
func (c *call) ask(ctx context.Context, r *replica, id core.CallID, timeout time.Duration) error {
	e, ok := r.endpoint.(outcomeResolver)
	if !ok {
		return errUnknownCall
	}
	r.inflight.Add(1)
	defer c.p.leave(r)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if c.req.kind == invoke {
		return e.ResolveInvocation(ctx, id, c.req.encoded)
	}
	return e.Resolve(ctx, id, c.req.out)
}

// isFinal reports whether the result of a query is the outcome of the call, or says that it can
// never be known.
func isFinal(err error) bool {
	e, ok := errors.AsType[*core.ResolveError](err)
	return !ok || e.Final
}

// others returns the members that may share r's cache directory, those on the same host first.
func (c *call) others(r *replica) []*replica {
	v := c.p.view.Load()
	if v == nil {
		return nil
	}
	var near, far []*replica
	for _, candidate := range v.candidates {
		switch {
		case candidate.replica == r:
		case candidate.uri.Host == r.uri.Host:
			near = append(near, candidate.replica)
		default:
			far = append(far, candidate.replica)
		}
	}
	all := slices.Concat(near, far)
	return all[:min(len(all), maxAsked)]
}
