package failover

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
)

// Bounds of the backoff after all members failed.  They are short, so that a call notices the end
// of an election soon.
const (
	backoffBase = 5 * time.Millisecond
	backoffMax  = 250 * time.Millisecond
)

// freeDisconnects is how many connections may break during a request before its retries back off
// exponentially.  The request may be the cause: it crashes the server, or is too large for a Python
// one.  Retried at the normal rate, it would take down all members as fast as they restart.
const freeDisconnects = 3

// unknownMemberTimeout limits the wait for a member's first handshake, when all other members
// lack the called method.
const unknownMemberTimeout = 5 * time.Second

// pingPoll is how often a call that waits for a PING checks for its answer.
const pingPoll = time.Millisecond

// round is one pass over the members, in which each gets at most one attempt.
type round struct {
	tried        []*replica
	unauthorized int  // number of members in tried that denied access
	slowMayOffer bool // a member that was too slow may have the method
	isKeyBusy    bool // the member of the call's key was too busy, which ends the round
}

// try is the retry loop.
//
// Each round tries every member at most once, and a backoff separates the rounds.  A retry that
// exceeds the retry budget backs off too.  The loop ends with a reply, an error that every member
// would return, a round in which all members denied access, an unknown outcome of a call that must
// not be retried, the end of a round in which a member declined the call, the deadline, or Close.
func (p *Proxy) try(ctx context.Context, req request) (err error) {
	c := call{p: p, req: req, patient: p.opts.AttemptTimeout == 0}
	defer func() {
		if c.endNumber != nil {
			c.endNumber()
		}
		if err != nil {
			err = c.correct(err)
			p.countFailure(err)
		}
	}()
	now := p.now()
	if err := c.begin(ctx, now); err != nil {
		return err
	}
	if now < p.freshBy.Load() {
		c.awaitFresh(ctx, now)
		now = p.now()
	}
	for {
		v := p.view.Load()
		if v == nil {
			return c.fail(ctx, join(core.ErrClosed, c.last))
		}
		r := c.pick(v, now)
		switch {
		case r == nil && c.lastDecline != nil:
			return c.failDeclined(ctx)
		case r == nil && c.unauthorized > 0 && c.unauthorized == len(c.tried):
			return c.fail(ctx, c.last)
		case r == nil && c.shed != nil && !c.mayHaveRun(): // another round would only add to the load
			return c.fail(ctx, c.shed)
		case r == nil && c.missing != nil && !c.mayHaveRun() && !c.slowMayOffer:
			return c.missing
		case r == nil:
			c.rounds++
			c.round = round{tried: c.tried[:0]}
			c.search.busy = nil // the members' wait estimates are out of date
			c.sleep(ctx)
		case !slices.Contains(c.unknown, r) && c.hasSilencedTooMany(p, nil):
			c.tried = append(c.tried, r) // Only members that already got the request may get it again.
		case c.isRetry() && !p.budget.withdraw(now):
			p.observe(EventBudgetEmpty)
			if c.lastDecline != nil {
				return c.failDeclined(ctx)
			}
			if c.shed != nil && !c.mayHaveRun() {
				return c.fail(ctx, c.shed)
			}
			c.sleep(ctx)
		case now < r.holdEnds.Load() && c.awaitPing(ctx, v, r): // The next pass picks another member.
		default:
			if done, err := c.attempt(ctx, r, now); done {
				return err
			}
		}
		if err := c.crashError(ctx); err != nil {
			return c.fail(ctx, err)
		}
		now = p.now()
		if ended := c.ended(ctx); ended != nil {
			return c.fail(ctx, join(ended, c.last))
		}
		if limit := p.opts.ReachTimeout; limit > 0 && !c.mayHaveRun() && now-max(c.begun, c.reached) >= int64(limit) {
			return c.fail(ctx, join(ErrUnreachable, c.last))
		}
	}
}

// awaitPing holds a oneway call back while r stays in service only to answer a PING, and reports whether
// that answer has failed to come.  A member may have frozen during a pause in the calls, and would
// otherwise swallow a whole burst.
func (c *call) awaitPing(ctx context.Context, v *view, r *replica) (isSilent bool) {
	pin := r.pinned()
	isAwaited := r.ejected.Load() == untilPinged
	if !isAwaited || pin == nil || !c.isOneway(pin) || len(v.candidates) == 1 {
		return false
	}
	timeLeft := c.bound(math.MaxInt64)
	if declared := c.p.contract(&c.req, pin).Deadline(); declared > 0 {
		timeLeft = min(timeLeft, declared-time.Duration(c.p.now()-c.begun))
	}
	patienceEnds := c.p.now() + int64(timeLeft/2) // the other half is for the next member
	for r.ejected.Load() == untilPinged && c.p.now() < r.holdEnds.Load() {
		if c.ended(ctx) != nil {
			return true
		}
		if c.p.now() >= patienceEnds { // r is out of service until it answers
			r.graceEnds.Store(0)
			r.holdEnds.Store(0)
			break
		}
		c.wait(ctx, pingPoll)
	}
	return r.standing(c.p.now()) != inService
}

// isRetry reports whether the next attempt needs a token of the retry budget.
func (c *call) isRetry() bool { return c.attempts > c.skipped && !c.search.continues }

// pick chooses the replica for an attempt; nil if all were tried.
func (c *call) pick(v *view, now int64) *replica {
	if c.isKeyBusy || len(c.declined) >= maxDeclines {
		return nil
	}
	if s := c.req.session; s != nil {
		if r := s.stays(c.tried); r != nil {
			return r
		}
	}
	if len(c.search.busy) > 0 {
		if r := c.pickAfterPushback(v, now); r != nil {
			return r
		}
	}
	if c.lastDecline != nil {
		return c.pickAfterDecline(v, now)
	}
	return c.p.pick(v, c.tried, now, c.req.key, c.req.name)
}

// conclude decides whether an attempt ends the call, and otherwise prepares the retry.
func (c *call) conclude(ctx context.Context, a *attempt) (done bool, err error) {
	p, r, err := c.p, a.member, a.err
	switch {
	case err == nil:
		return true, nil
	case a.missing && c.req.key == anyMember && (c.req.kind != doAttempt || errors.Is(err, errcode.ErrSkipMember)) &&
		(!c.mayHaveRun() || c.rounds == 0):
		c.missing, c.last, c.tried = err, err, append(c.tried, r)
		c.skipped++
		return false, nil
	case !a.retryable && a.outcome == core.CallNotExecuted && c.mayHaveRun():
		return true, c.fail(ctx, err) // this replica did not run it, but one before may have
	case a.answered && a.outcome == core.CallUnknown:
		return true, c.fail(ctx, err)
	case !a.retryable:
		return true, err
	}

	if d, ok := ctx.Deadline(); ok && c.last != nil && a.outcome == core.CallNotExecuted && !time.Now().Before(d) {
		err = fmt.Errorf("%w (before that: %v)", err, c.last) // the deadline cut this attempt short, so its error hides the cause
	}
	c.last = err
	c.tried = append(c.tried, r)
	if a.unauthorized {
		c.unauthorized++
	}
	if isTooBusy(err) {
		c.reached = p.now()
		hadAttemptTimeout := !c.patient && isRepeatable(a.contract) // That option asks for the next member.
		c.isKeyBusy = c.req.key != anyMember && p.keysHaveState() && !hadAttemptTimeout
	}
	c.slowMayOffer = c.slowMayOffer || c.mayYetOffer(r, err)
	if a.overloaded {
		if c.patient || !isRepeatable(a.contract) {
			c.shed = err
		}
		c.patient = true
		return false, nil
	}
	if a.fault {
		c.eject(ctx, r, a.start, a.outcome == core.CallUnknown)
	}
	if a.outcome == core.CallUnknown && !isRepeatable(a.contract) {
		return true, c.fail(ctx, join(c.ended(ctx), err))
	}
	p.refetch(p.now())
	if isDisconnect(err) && c.crashError(ctx) == nil {
		c.disconnects++
		if c.disconnects >= freeDisconnects {
			c.warnOfCrashes(ctx)
			c.wait(ctx, backoffMax<<min(c.disconnects-freeDisconnects+1, 7))
		}
	}
	return false, nil
}

// mayYetOffer reports whether a member that has failed with err was only slow, and is worth another
// round even if all others lack the method, as during a rolling upgrade.
func (c *call) mayYetOffer(r *replica, err error) bool {
	isStalled := errors.Is(err, builtinTimeout)
	if !isStalled && !errors.Is(err, context.DeadlineExceeded) {
		return false
	}
	if isStalled || r.pinned() != nil {
		return true
	}
	// The member has not answered a handshake, so its methods are unknown.  The wait is limited,
	// because the method name may simply be misspelled.
	waited := time.Duration(c.p.now() - c.begun)
	hasHalfLeft := c.deadline.IsZero() || waited < time.Until(c.deadline)
	return waited < unknownMemberTimeout && hasHalfLeft
}

// roundTimeout returns d, doubled for each round in which no member replied, since they may all be
// slow.  It stops growing after five rounds.
func (c *call) roundTimeout(d time.Duration) time.Duration {
	return d << min(c.rounds, 5)
}

// sleep backs off with decorrelated jitter (M.  Brooker, Exponential Backoff And Jitter), at most
// until the call ends.
func (c *call) sleep(ctx context.Context) {
	c.pause = min(backoffBase+rand.N(max(3*c.pause-backoffBase, backoffBase)), backoffMax)
	c.wait(ctx, c.pause)
}
