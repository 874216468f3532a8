package failover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/deadline"
)

// Pauses after all members failed: short enough that the end of an election is noticed soon.
const (
	backoffBase = 5 * time.Millisecond
	backoffMax  = 250 * time.Millisecond
)

// freeCuts is how many connections may end with a request before it is repeated ever more slowly.
// It may be what ends them: it crashes the server, or is too large for one in Python.  At the pace
// of other failures it would take down all members as fast as they are started again.
const freeDisconnects = 3

// request is what one call sends, to as many replicas as it takes.
type request struct {
	kind     kind
	name     string
	out      any
	value    any // of writeAttr
	args     []any
	encoded  *core.Invocation // in place of out and args
	calls    *core.BatchCalls // in place of args; out is nil or a *any
	contract expose.Contract  // as the caller declares it
	key      keyHash          // chooses the replica
	attempt  Attempt          // of doAttempt

	intercepted bool // Options.Intercept makes the call already

	receipt   *Receipt        // nil if nobody wants one
	session   *session        // of forward
	forwarded *core.Forwarded // nil if the session only connects
}

type kind uint8

const (
	callMethod kind = iota
	readAttr
	writeAttr
	invoke
	batch
	oneway
	doAttempt
	forward
)

func (r *request) send(ctx context.Context, to *replica) error {
	e := to.endpoint
	switch r.kind {
	case readAttr:
		return e.Attr(ctx, r.name, r.out)
	case writeAttr:
		return e.SetAttr(ctx, r.name, r.value)
	case invoke:
		return e.Invoke(ctx, r.encoded)
	case batch:
		results, _ := r.out.(*any)
		return e.SendBatch(ctx, *r.calls, results)
	case oneway:
		return e.CallOneway(ctx, r.name, r.args...)
	case doAttempt:
		return r.attempt(ctx, to.uri, e)
	}
	return e.Call(ctx, r.name, r.out, r.args...)
}

// call is one call on its way through the replicas.
type call struct {
	p        *Proxy
	req      request
	begun    int64
	deadline time.Time // of the whole call; zero means none
	bounded  bool      // the caller or the contract has set it, and not CallTimeout

	attempts     int
	sent         int64      // when the attempt under way was sent, which is after connecting
	rounds       int        // how often all members failed
	tried        []*replica // in this round
	other        *replica   // has answered in place of the one that was asked, see hedge
	unauthorized int        // of them, those who will not let us in
	mayHaveRun   bool       // the outcome of an attempt is unknown
	last         error      // of the last attempt
	tries        []Try      // of them, those that failed, and all for a receipt
	disconnects  int        // attempts with which the connection ended
	pause        time.Duration
	number       Number // the same for all attempts
	endNumber    func() // to be called when nobody sends the numbered call again; nil if it has no number
}

// intercepted makes a call by the interceptor.
func intercepted(ctx context.Context, p *Proxy, req request) error {
	req.intercepted = true
	return p.opts.Intercept(ctx, p.group, req.name, func(ctx context.Context) error { return p.do(ctx, req) })
}

// do makes a call, and tells the observer of it, and who wants a receipt.
func (p *Proxy) do(ctx context.Context, req request) error {
	if p.opts.Intercept != nil && !req.intercepted && req.kind != forward { // the client of a router makes that one
		return intercepted(ctx, p, req) // a function of its own, which moves its copy of req to the heap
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
			p.last.Store(new(*r)) // r may be the caller's, for its next call too
		}
	}
	connects := req.kind == forward && req.forwarded == nil // a client of a router that has called nothing yet
	if p.observer != nil && (err != nil || !connects) {
		p.observeCall(start, err)
	}
	return err
}

func (p *Proxy) observeCall(start int64, err error) {
	p.observer.ObserveCall(core.Observation{Took: time.Duration(p.now() - start), Outcome: core.OutcomeOf(err)})
}

// try makes a call: the one retry loop.
//
// A replica that failed is not tried again before all others were; then there is a pause, and the
// next round.  Retries beyond the budget wait likewise.  The loop ends with an answer, an error
// that another replica would give as well, a round in which no replica let us in, an unknown
// outcome of a call that must not be repeated, the end of the time, or Close.
func (p *Proxy) try(ctx context.Context, req request) error {
	c := call{p: p, req: req}
	defer func() {
		if c.endNumber != nil {
			c.endNumber()
		}
	}()
	now := p.now()
	if err := c.begin(ctx, now); err != nil {
		return err
	}
	for {
		v := p.view.Load()
		if v == nil {
			return c.fail(join(core.ErrClosed, c.last))
		}
		r := c.pick(v, now)
		switch {
		case r == nil && c.unauthorized > 0 && c.unauthorized == len(c.tried):
			return c.fail(c.last)
		case r == nil:
			c.rounds++
			c.tried, c.unauthorized = c.tried[:0], 0
			c.sleep(ctx)
		case c.attempts > 0 && !p.budget.withdraw(now):
			p.observe(EventBudgetEmpty)
			c.sleep(ctx)
		default:
			if done, err := c.attempt(ctx, r, now); done {
				return err
			}
		}
		now = p.now()
		if ended := c.ended(ctx); ended != nil {
			return c.fail(join(ended, c.last))
		}
		if limit := p.opts.ReachTimeout; limit > 0 && !c.mayHaveRun && now-c.begun >= int64(limit) {
			return c.fail(join(ErrUnreachable, c.last))
		}
	}
}

// pick chooses the replica for an attempt; nil if all were tried.
func (c *call) pick(v *view, now int64) *replica {
	if s := c.req.session; s != nil {
		if r := s.stays(c.tried); r != nil {
			return r
		}
	}
	return c.p.pick(v, c.tried, now, c.req.key)
}

// begin sets the deadline and makes sure that members are known.
func (c *call) begin(ctx context.Context, now int64) error {
	p := c.p
	c.begun = now
	if c.deadline, c.bounded = ctx.Deadline(); !c.bounded && p.opts.CallTimeout > 0 {
		c.deadline = p.epoch.Add(time.Duration(now) + p.opts.CallTimeout)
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
	err := p.firstMembers(ctx)
	switch {
	case err == nil:
		return nil
	case p.life.Err() != nil:
		return core.ErrClosed
	}
	return c.fail(err)
}

// attempt sends the request to r.  It reports whether that was the end of the call, and its result.
func (c *call) attempt(ctx context.Context, r *replica, start int64) (done bool, err error) {
	p := c.p
	p.observe(EventAttempt)
	if c.attempts > 0 {
		p.observe(EventRetry)
	}
	c.attempts++
	c.sent = start
	result, contract, err := c.send(ctx, r)
	if c.other != nil {
		r, c.other = c.other, nil
	}
	c.note(r, start, err)
	if err != nil && contract.Repeat() == expose.Once {
		if id := core.CallIDOf(err); id != "" {
			c.last = err
			c.eject(ctx, r, start, true)
			return c.resolveOutcome(ctx, r, id)
		}
	}
	if err == nil || result.answered {
		if err == nil && c.isOneway(r) {
			p.posted(ctx, r, start)
		} else {
			p.succeeded(ctx, r, c.sent)
		}
		p.budget.refund(c.attempts - 1) // each but the first took one
	}
	switch {
	case err == nil:
		return true, nil
	case !result.retryable && result.outcome == core.CallNotExecuted && c.mayHaveRun:
		return true, c.fail(err) // this replica did not run it, but one before may have
	case !result.retryable:
		return true, err
	}

	if d, ok := ctx.Deadline(); ok && c.last != nil && result.outcome == core.CallNotExecuted && !time.Now().Before(d) {
		err = fmt.Errorf("%w (before that: %v)", err, c.last) // this attempt was cut off, and may say nothing
	}
	c.last = err
	c.tried = append(c.tried, r)
	c.mayHaveRun = c.mayHaveRun || result.outcome == core.CallUnknown
	if result.unauthorized {
		c.unauthorized++
	}
	if result.fault {
		c.eject(ctx, r, start, result.outcome == core.CallUnknown)
	}
	if result.outcome == core.CallUnknown && !isRepeatable(contract) {
		return true, c.fail(join(c.ended(ctx), err))
	}
	p.refetch(p.now())
	if isDisconnect(err) {
		if c.disconnects++; c.disconnects >= freeDisconnects {
			c.wait(ctx, backoffMax<<min(c.disconnects-freeDisconnects+1, 7))
		}
	}
	return false, nil
}

// note remembers an attempt from start on, if it failed or somebody wants a receipt.
func (c *call) note(r *replica, start int64, err error) {
	if err == nil && c.req.receipt == nil {
		return
	}
	if len(c.tries) == maxTries {
		c.tries = slices.Delete(c.tries, 1, 2)
	}
	c.tries = append(c.tries, Try{
		Member: r.uri, After: time.Duration(start - c.begun), Connect: time.Duration(c.sent - start), Took: time.Duration(c.p.now() - start),
		Outcome: core.OutcomeOf(err), Err: err,
	})
	if c.req.receipt != nil {
		c.req.receipt.Tries = c.tries
	}
}

// isCut reports whether the connection ended after the request had been sent, and not because
// nothing was heard.
func isDisconnect(err error) bool {
	e, ok := outermost(err).(*core.TransportError)
	return ok && e.Written && !errors.Is(e, context.DeadlineExceeded) && !errors.Is(e, core.ErrSilent)
}

// send makes one attempt, connecting if r was not connected before.  It returns what its error
// means and what the method allows.
func (c *call) send(ctx context.Context, r *replica) (class, expose.Contract, error) {
	r.inflight.Add(1)
	defer c.p.leave(r)
	if c.req.kind == forward {
		return c.forward(ctx, r)
	}
	if r.metadata.Load() == nil && c.req.kind != doAttempt {
		if err := r.connect(ctx, c.bound(c.roundTimeout(c.p.opts.ConnectTimeout))); err != nil {
			return classifyConnect(err), expose.Plain, err
		}
		c.sent = c.p.now()
	}
	contract := c.contract(r)
	c.within(contract.Deadline())
	limit := c.deadline
	if isRepeatable(contract) {
		end := c.p.epoch.Add(time.Duration(c.p.now()) + c.roundTimeout(c.p.opts.AttemptTimeout))
		if limit.IsZero() || end.Before(limit) {
			limit = end
		}
	}
	if contract.Repeat() == expose.Numbered && (c.req.kind == callMethod || c.req.kind == invoke) {
		c.setNumber(ctx)
		ctx = c.number.Context(ctx)
	}
	if c.mayHedge(contract) {
		err := c.hedged(ctx, r, limit)
		if err == nil {
			return class{}, contract, nil
		}
		return classify(err), contract, err
	}
	if own, ok := ctx.Deadline(); !limit.IsZero() && (!ok || limit.Before(own)) {
		var cancel context.CancelFunc
		ctx, cancel = deadline.At(ctx, limit) // core waits for it without a timer per call
		defer cancel()
	}
	err := c.req.send(ctx, r)
	if err == nil {
		return class{}, contract, nil
	}
	return classify(err), contract, err
}

// setNumber gives the call a number, unless it has one: that of its caller, or another one.
func (c *call) setNumber(ctx context.Context) (isNew bool) {
	if isNew = c.endNumber == nil; !isNew {
		return false
	}
	if n, chosen := ctx.Value(numberKey{}).(Number); chosen {
		c.number, c.endNumber = n, func() {}
		return true
	}
	c.number, c.endNumber = c.p.numbers.Next()
	return true
}

// contract is what may be done with the request at r.
func (c *call) contract(r *replica) expose.Contract {
	switch {
	case c.req.kind == batch:
		return batchContract(c.req.calls.Methods(), func(method string) expose.Contract {
			return mergeContracts(c.p.opts.Contracts[method], r.contract(method))
		})
	case c.req.kind == writeAttr && c.req.contract.Repeat() != expose.Idempotent:
		return expose.Plain // if it is declared read-only, that is about reading it
	}
	return mergeContracts(c.req.contract, r.contract(c.req.name))
}

// forward is send for a client of a [Router].  Nobody knows how long that client waits, nor how
// long the method may take, unless its contract says so.  So an attempt has no limit, and does not
// count as time without a member.
func (c *call) forward(ctx context.Context, r *replica) (class, expose.Contract, error) {
	start := time.Now()
	if r := c.req.forwarded; r != nil {
		contract := c.req.session.contract(c.req.name)
		c.within(contract.Deadline())
		if contract.Repeat() == expose.Numbered && !r.IsOneway() && c.setNumber(ctx) {
			if err := r.Annotate(NumberAnnotation, c.number.annotation()); err != nil {
				return class{}, expose.Plain, &core.LocalError{Err: err}
			}
		}
	}
	if c.bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, c.deadline)
		defer cancel()
	}
	err := c.req.session.send(ctx, r, c.req.forwarded, c.bound(c.roundTimeout(c.p.opts.ConnectTimeout)))
	switch {
	case err == nil:
		return class{}, expose.Plain, nil
	case c.req.forwarded == nil:
		return classifyConnect(err), expose.Plain, err
	}
	result := classify(err)
	if result.outcome != core.CallUnknown {
		return result, expose.Plain, err
	}
	if !c.bounded {
		c.deadline = c.deadline.Add(time.Since(start))
	}
	if c.endNumber != nil {
		return result, expose.Numbered, err
	}
	if core.CallIDOf(err) != "" {
		return result, expose.Once, err
	}
	return result, batchContract(c.req.forwarded.Methods(), c.req.session.contract), err
}

// blame ejects r for an error.  That there was no answer in time is none: the method may be slow,
// or its caller impatient.
func (c *call) eject(ctx context.Context, r *replica, start int64, sent bool) {
	if c.ended(ctx) != nil || sent && errors.Is(c.last, context.DeadlineExceeded) {
		c.p.overdue(ctx, r, start, c.last)
		return
	}
	c.p.failed(ctx, r, c.last)
}

// isOneway reports whether the request has no answer, so that its success says nothing about r.
func (c *call) isOneway(r *replica) bool {
	switch c.req.kind {
	case oneway:
		return true
	case batch:
		return c.req.out == (*any)(nil)
	case forward:
		return c.req.forwarded != nil && c.req.forwarded.IsOneway()
	case callMethod, invoke:
		o := r.metadata.Load()
		return o != nil && len(o.Oneway) > 0 && !c.p.opts.Proxy.AwaitOneway && slices.Contains(o.Oneway, c.req.name)
	}
	return false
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

// fail is the result of a call without an answer.
func (c *call) fail(err error) error {
	outcome := core.CallNotExecuted
	if c.mayHaveRun {
		outcome = core.CallUnknown
	}
	return &CallError{Group: c.p.group, Method: c.req.name, Outcome: outcome, Attempts: c.attempts, Tries: c.tries, Err: err}
}

// patience returns d, doubled with each round in which no replica answered: they may all be slow.
// Past the fifth round nothing is gained by more patience.
func (c *call) roundTimeout(d time.Duration) time.Duration {
	return d << min(c.rounds, 5)
}

// bound returns d, or the time that the call has left if that is less.
func (c *call) bound(d time.Duration) time.Duration {
	if c.deadline.IsZero() {
		return d
	}
	return min(d, time.Until(c.deadline))
}

// sleep pauses with decorrelated jitter (M. Brooker, Exponential Backoff And Jitter) until the call
// ends at the latest.
func (c *call) sleep(ctx context.Context) {
	c.pause = min(backoffBase+rand.N(max(3*c.pause-backoffBase, backoffBase)), backoffMax)
	c.wait(ctx, c.pause)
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
