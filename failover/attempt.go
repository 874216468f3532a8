package failover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// attempt is one sending of the request, with its result.  If a backup wins the [race], the attempt
// becomes that backup.
type attempt struct {
	member   *replica
	start    int64
	sent     int64 // later than start if it had to connect
	oneway   bool  // it has no reply
	contract expose.Contract
	err      error
	class    // what err means
}

// attempt sends the request to r.  If that ends the call, done is true and err is its result.
func (c *call) attempt(ctx context.Context, r *replica, start int64) (done bool, err error) {
	c.countAttempt()
	c.late = nil
	queuedBefore := r.queued.Load()
	if c.isScored() {
		r.beginTrial(start)
	}
	a := &attempt{member: r, start: start, sent: start}
	c.send(ctx, a)
	c.note(a, a.err)
	unknownBefore := c.unknown
	c.record(c.p, a.member, a.sent, a.outcome, a.err)
	if told, ok := pushedBack(a.err); ok {
		c.noteBusy(busyMember{a.member, told, queuedBefore})
		c.search.continues, c.last = true, a.err
		return false, nil
	}
	if a.err != nil && a.contract.Repeat() == expose.Once {
		if id := core.CallIDOf(a.err); id != "" {
			c.last = a.err
			c.eject(ctx, a.member, a.start, true)
			return c.resolveOutcome(ctx, a.member, id, unknownBefore)
		}
	}
	if a.err != nil && isDecline(a.err, c.retryClasses(a.member, a.contract)) {
		return c.decline(ctx, a)
	}
	if a.err == nil || a.answered {
		c.noteAnswer(ctx, a)
	}
	return c.conclude(ctx, a)
}

// noteAnswer credits the member and the retry budget with an attempt that was answered, or needs no
// answer.
func (c *call) noteAnswer(ctx context.Context, a *attempt) {
	if a.err == nil && a.oneway {
		c.p.posted(ctx, a.member)
	} else {
		c.p.succeeded(ctx, a.member, a.sent, a.err != nil)
		c.score(ctx, a.member, a.start, a.outcome)
	}
	c.p.budget.refund(c.attempts - c.skipped - 1) // each retry took a token
}

// countAttempt counts a new attempt.  Trying the next member after pushback does not count.
func (c *call) countAttempt() {
	if c.search.continues {
		c.search.continues = false
		return
	}
	c.p.observe(EventAttempt)
	if c.attempts > 0 {
		c.p.observe(EventRetry)
	}
	c.attempts++
}

// note records an attempt that has ended with err, if it failed or the caller wants a receipt.
func (c *call) note(a *attempt, err error) {
	if err == nil && c.req.receipt == nil {
		return
	}
	if len(c.tries) == maxTries {
		c.tries = slices.Delete(c.tries, 1, 2)
	}
	c.tries = append(c.tries, Try{
		Member: a.member.uri, After: time.Duration(a.start - c.begun), Connect: time.Duration(a.sent - a.start),
		Took: time.Duration(c.p.now() - a.start), Outcome: core.OutcomeOf(err), Err: err,
	})
	if c.req.receipt != nil {
		c.req.receipt.Tries = c.tries
	}
}

// eject ejects r after an error.  A timeout only makes r a suspect: the method may be slow, or the
// caller's deadline short.
func (c *call) eject(ctx context.Context, r *replica, start int64, sent bool) {
	timedOut := sent && errors.Is(c.last, context.DeadlineExceeded)
	if timedOut || sent && ctx.Err() != nil { // many callers time out by canceling
		c.score(ctx, r, start, core.CallUnknown)
	}
	if timedOut || c.ended(ctx) != nil {
		c.p.overdue(ctx, r, start, c.last)
		return
	}
	c.p.failed(ctx, r, c.last)
}
