package failover

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/backoff"
)

// A call whose method is declared [expose.Once] is not repeated on suspicion.  When there was no
// answer, somebody who can know is asked what became of it: the member that was called, or another
// one of its machine that has the same directory for answers.  The call is sent again only if it
// did not run, and never will.

// asked is an endpoint that can say what became of calls; a *core.Proxy is one.
type outcomeResolver interface {
	Resolve(ctx context.Context, id core.CallID, out any) error
	ResolveInvocation(ctx context.Context, id core.CallID, v *core.Invocation) error
}

const (
	// askTimeout is how long one member may take to say what became of a call, while others may
	// know it as well.  It doubles with each round.
	askTimeout = 100 * time.Millisecond
	// glanceTimeout is the same for the one that is asked before the member that was called.
	neighborTimeout = 5 * time.Millisecond
	// maxAsked bounds the other members that are asked in one round.
	maxAsked = 16
)

// settle finds out what became of a call that r has not answered.  It reports whether that was the
// end of the call, and its result.
func (c *call) resolveOutcome(ctx context.Context, r *replica, id core.CallID) (done bool, err error) {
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
			c.mayHaveRun = true
			return true, c.fail(join(ended, lost))
		}
		if !known {
			err, known = c.askAround(ctx, r, id, timeout)
		}
		switch {
		case known && core.OutcomeOf(err) == core.CallNotExecuted:
			c.tried = append(c.tried, r)
			c.p.refetch(c.p.now())
			return false, nil
		case known && core.OutcomeOf(err) != core.CallUnknown:
			c.p.budget.refund(c.attempts - 1)
			return true, err
		case known:
			c.mayHaveRun = true
			return true, c.fail(join(err, lost))
		}
		if errors.Is(err, core.ErrStillRuns) {
			c.wait(ctx, backoffBase)
		} else {
			c.sleep(ctx)
		}
	}
}

// glance asks another member for a moment when the connection to r has ended, as it mostly does
// with its process.  That one finds the call in the directory at once, while the callers would try
// to connect to r one after the other.  Only a result counts, or that the call never runs: r may
// live, and know more.
func (c *call) askNeighbor(ctx context.Context, r *replica, id core.CallID) (err error, known bool) {
	id, others := id.WithoutNotes(), c.others(r)
	if !isDisconnect(c.last) || !id.IsShared() || len(others) == 0 {
		return nil, false
	}
	err = c.ask(ctx, others[0], id, neighborTimeout)
	e, _ := errors.AsType[*core.ResolveError](err)
	return err, err == nil || e != nil && e.Outcome == core.CallNotExecuted
}

// askAround asks the member that was called, and the others if the call may be known to them.
// Known means that nobody will ever know more.
func (c *call) askAround(ctx context.Context, r *replica, id core.CallID, timeout time.Duration) (err error, known bool) {
	hangs := errors.Is(c.last, core.ErrSilent)
	if hangs { // it would only cost time to ask it
		if err := c.askOthers(ctx, r, id, timeout); isFinal(err) {
			return err, true
		}
	}
	own := c.ask(ctx, r, id, timeout)
	switch {
	case isFinal(own):
		return own, true
	case errors.Is(own, core.ErrStillRuns): // and nobody knows more
		return own, false
	case !hangs:
		if err := c.askOthers(ctx, r, id, timeout); isFinal(err) {
			return err, true
		}
	}
	if id.IsNoted() { // some member will be able to look
		return own, false
	}
	// What the member does not know itself is lost with its memory, or was removed from the
	// directory. So it is if its process has ended and had no directory.
	gone := errors.Is(own, core.ErrUnknownCall) || !id.IsShared() && errors.Is(own, syscall.ECONNREFUSED)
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
		if err = c.ask(ctx, other, id, timeout); isFinal(err) {
			break
		}
	}
	return err
}

// ask asks one member.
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

// isFinal reports whether the error of a question says what became of the call, or that nobody can
// know.
func isFinal(err error) bool {
	e, ok := errors.AsType[*core.ResolveError](err)
	return !ok || e.Final
}

// others returns members that may have the directory of r, those on the same host first.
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
