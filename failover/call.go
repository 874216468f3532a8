package failover

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
)

// call is the state of one call across its attempts.
type call struct {
	p        *Proxy
	req      request
	begun    int64
	deadline time.Time // deadline of the whole call; zero means none
	bounded  bool      // the deadline comes from the caller or the contract, not from CallTimeout

	effects
	round
	attempts    int
	reached     int64    // time of the last pushback or queue timeout, which restarts ReachTimeout
	rounds      int      // how often all members failed
	shed        error    // the refusal of an overloaded member that had the whole deadline, or nil
	patient     bool     // attempts get the whole deadline: there is no AttemptTimeout, or a member was overloaded
	last        error    // error of the last attempt
	tries       []Try    // the failed attempts, or all if there is a receipt
	disconnects int      // attempts during which the connection broke
	extensions  int      // see maxExtensions
	missing     error    // the error of a member that lacks the method, or nil
	skipped     int      // attempts that found the method missing; they send nothing
	search      search   // state of the search for an idle member
	late        *replica // the member of the current attempt if that has been counted as late, or nil
	pause       time.Duration
	id          callmeta.ID // stable id of all attempts; zero until an attempt is repeatable
	number      Number      // idempotency key of all attempts
	endNumber   func()      // releases number once the call will not be retried; nil if it has none
}

// intercepted makes a call through Options.Intercept.
func intercepted(ctx context.Context, p *Proxy, req request) error {
	req.intercepted = true
	return p.opts.Intercept(ctx, p.group, req.name, func(ctx context.Context) error { return p.do(ctx, req) })
}

// do runs the retry loop, then reports the result to the observer and fills in the caller's
// Receipt.
func (p *Proxy) do(ctx context.Context, req request) error {
	if p.opts.Intercept != nil && !req.intercepted && req.kind != forward { // a router's client intercepts its own calls
		return intercepted(ctx, p, req) // separate, because its closure moves req to the heap
	}
	if p.checkOptions != nil {
		if _, err := p.checkOptions(); err != nil {
			return err
		}
	}
	req.receipt = ReceiptFrom(ctx)
	if req.receipt == nil && p.opts.KeepReceipt {
		req.receipt = new(Receipt)
	}
	if p.observer == nil && req.receipt == nil {
		return p.try(ctx, req)
	}
	start := p.now()
	if r := req.receipt; r != nil {
		*r = Receipt{Group: p.group, Method: req.name}
		if v := p.view.Load(); v != nil {
			r.Members, r.Age = len(v.candidates), time.Duration(start-v.installed)
		}
	}
	err := p.try(ctx, req)
	if r := req.receipt; r != nil {
		r.Took, r.Outcome = time.Duration(p.now()-start), core.OutcomeOf(err)
		if p.opts.KeepReceipt {
			p.last.Store(new(*r)) // a copy, because the caller may reuse r for its next call
		}
	}
	if p.observer != nil && (err != nil || !req.onlyConnects()) {
		p.observeCall(start, err)
	}
	return err
}

func (p *Proxy) observeCall(start int64, err error) {
	p.observer.ObserveCall(core.Observation{Took: time.Duration(p.now() - start), Outcome: core.OutcomeOf(err)})
}

// begin sets the deadline and makes sure that members are known.
func (c *call) begin(ctx context.Context, now int64) error {
	p := c.p
	c.begun = now
	c.deadline, c.bounded = ctx.Deadline()
	if !c.bounded && p.opts.CallTimeout > 0 {
		c.deadline = p.epoch.Add(time.Duration(now) + c.defaultTimeout())
	}
	p.budget.deposit()
	if p.view.Load() != nil {
		p.refresh(now)
		p.watch(now)
		return nil
	}
	if !c.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, c.deadline)
		defer cancel()
	}
	if p.opts.ReachTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, p.opts.ReachTimeout, ErrUnreachable)
		defer cancel()
	}
	err := namerules.AwaitName(ctx, func() error { return p.firstMembers(ctx) })
	switch {
	case err == nil:
		return nil
	case p.life.Err() != nil:
		return core.ErrClosed
	}
	return c.fail(ctx, err)
}

// defaultTimeout returns the timeout of a call whose context has no deadline.
func (c *call) defaultTimeout() time.Duration {
	if r := c.req.forwarded; r != nil && r.IsOneway() {
		return c.req.session.router.onewayTimeout
	}
	return c.p.opts.CallTimeout
}

// ended returns why the call must not go on, or nil.
func (c *call) ended(ctx context.Context) error {
	switch {
	case ctx.Err() != nil:
		return endOf(ctx)
	case c.p.life.Err() != nil:
		return core.ErrClosed
	case !c.deadline.IsZero() && !time.Now().Before(c.deadline):
		return context.DeadlineExceeded
	}
	return nil
}

// fail returns the error of a call that got no reply.
func (c *call) fail(ctx context.Context, err error) error {
	return &CallError{
		Group: c.p.group, Method: c.req.name, Outcome: c.outcome(), Attempts: c.attempts, Tries: c.tries, Err: err,
		timeout: c.expiredTimeout(err), mayBeCycle: c.mayBeCycle(ctx, err),
	}
}

// mayBeCycle reports whether err may be due to a deadlock between objects: a served method has
// called another object, and the call timed out or was shed.  Two objects that call each other
// deadlock if one of them runs only one call at a time.
func (c *call) mayBeCycle(ctx context.Context, err error) bool {
	ranOutOfTime := errors.Is(err, context.DeadlineExceeded) || classify(err).overloaded
	isNested := ctx.Value(callmeta.IDKey{}) != nil && c.req.kind != forward
	return ranOutOfTime && isNested && !c.p.callsNodes() // the nodes' services never call back
}

func (p *Proxy) callsNodes() bool { return strings.HasPrefix(p.group, "Pyro.") }

// expiredTimeout returns the call's timeout if err says that it is over, and otherwise 0.
func (c *call) expiredTimeout(err error) time.Duration {
	if c.deadline.IsZero() || !errors.Is(err, context.DeadlineExceeded) {
		return 0
	}
	// A server gets the deadline in milliseconds, and so may report it a little early.
	if time.Until(c.deadline) > time.Millisecond {
		return 0
	}
	if !c.bounded {
		return c.defaultTimeout()
	}
	began := c.p.epoch.Add(time.Duration(c.begun))
	return short(c.deadline.Sub(began))
}

// bound returns d, or the time that the call has left if that is less.
func (c *call) bound(d time.Duration) time.Duration {
	if c.deadline.IsZero() {
		return d
	}
	return min(d, time.Until(c.deadline))
}

// wait waits for d, or until the call ends.
func (c *call) wait(ctx context.Context, d time.Duration) {
	t := time.NewTimer(c.bound(d))
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	case <-c.p.life.Done():
	}
}
