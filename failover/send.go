package failover

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// maxExtensions is how many failed attempts of a forwarded call do not count against CallTimeout.
// Without a limit, a call whose attempts all fail slowly would outlive its client for ever.
const maxExtensions = 2

// send makes one attempt, and connects first if necessary.  It stores the result in a.
// It starts over if the connection turns out to have other contracts.
func (c *call) send(ctx context.Context, a *attempt) {
	a.member.inflight.Add(1)
	defer c.p.leave(a.member)
	a.member.countRunning(c.req.name, +1)
	defer a.member.countRunning(c.req.name, -1)
	// Each pass restores the deadline, which the outdated contract may have changed.
	for end, bounded := c.deadline, c.bounded; ; c.deadline, c.bounded = end, bounded {
		if c.req.kind == forward {
			a.class, a.contract, a.err = c.forward(ctx, a)
		} else {
			a.class, a.contract, a.err = c.sendPinned(ctx, a)
		}
		if !errors.Is(a.err, core.ErrContractChanged) || c.req.kind == doAttempt || c.ended(ctx) != nil {
			return
		}
	}
}

// sendPinned makes one attempt under the contracts that are pinned for its member.
func (c *call) sendPinned(ctx context.Context, a *attempt) (class, expose.Contract, error) {
	r := a.member
	pin := r.pinned()
	if pin == nil && c.req.kind != doAttempt {
		var err error
		if pin, err = c.p.connect(ctx, r, c.bound(c.roundTimeout(c.p.opts.ConnectTimeout))); err != nil {
			return classifyConnect(err), expose.Plain, err
		}
		a.sent = c.p.now()
		r.connected.Store(a.sent)
	}
	contract := c.p.contract(&c.req, pin)
	followsSilence := errors.Is(c.last, core.ErrSilent) && c.req.kind != doAttempt
	if followsSilence && c.bound(pingAfter) == pingAfter { // The PING must not outlast the call.
		c.addWitness(c.p, r, contract).ping(ctx)
	}
	a.oneway = c.isOneway(pin)
	c.req.mayPushBack = c.asksForPushback(r, a.sent)
	c.within(contract.Deadline())
	if a.oneway && contract.Repeat() == expose.Numbered {
		// A oneway call gets no idempotency key.  The key would expire with the next call, perhaps
		// before this one has run.
		contract = expose.Plain
	}
	limit := c.deadline
	if isRepeatable(contract) && !c.patient {
		end := c.p.epoch.Add(time.Duration(c.p.now()) + c.roundTimeout(c.p.opts.AttemptTimeout))
		if limit.IsZero() || end.Before(limit) {
			limit = end
		}
	}
	if contract.Repeat() == expose.Numbered && (c.req.kind == callMethod || c.req.kind == invoke) {
		c.setNumber(ctx)
		ctx = c.number.Context(ctx)
	} else if c.req.kind != doAttempt { // an Attempt may make several calls
		ctx = c.identify(ctx, contract)
	}
	if !a.oneway && c.mayRace(contract) {
		err := c.race(ctx, a, pin, contract, limit)
		return classify(err), contract, err
	}
	if own, ok := ctx.Deadline(); !limit.IsZero() && (!ok || limit.Before(own)) {
		var cancel context.CancelFunc
		ctx, cancel = deadline.At(ctx, limit) // unlike context.WithDeadline, this needs no timer per call
		defer cancel()
	}
	err := c.req.send(ctx, r, pin)
	return classify(err), contract, err
}

// identify returns the context of an attempt, with the call's id if it could run more than once.
func (c *call) identify(ctx context.Context, contract expose.Contract) context.Context {
	if c.id.IsZero() {
		if contract.Repeat() == expose.Plain {
			return ctx
		}
		c.id = callmeta.NewID()
	}
	return callmeta.WithStableID(ctx, c.id)
}

// setNumber gives the call its idempotency key, unless it has one: the key in ctx, or else a new
// one.
func (c *call) setNumber(ctx context.Context) (isNew bool) {
	isNew = c.endNumber == nil
	if !isNew {
		return false
	}
	if n, chosen := ctx.Value(numberKey{}).(Number); chosen {
		c.number, c.endNumber = n, func() {}
		return true
	}
	c.number, c.endNumber = c.p.numbers.Next()
	return true
}

// forward is send for a client of a [Router].  The router knows neither the client's deadline nor
// how long the method may take, unless its contract has a deadline.  So an attempt has no timeout,
// and its duration does not count against CallTimeout, up to maxExtensions times.
func (c *call) forward(ctx context.Context, a *attempt) (class, expose.Contract, error) {
	start, s, req := time.Now(), c.req.session, c.req.forwarded
	if err := s.connect(ctx, a.member, c.bound(c.roundTimeout(c.p.opts.ConnectTimeout))); err != nil {
		return classifyConnect(err), expose.Plain, err
	}
	if req == nil {
		return class{}, expose.Plain, nil
	}
	contract := s.contract(c.req.name)
	c.within(contract.Deadline())
	a.oneway = req.IsOneway()
	needsKey := contract.Repeat() == expose.Numbered && !a.oneway
	if needsKey && !s.hasOwnKey(ctx) && c.setNumber(ctx) {
		if err := req.Annotate(NumberAnnotation, c.number.annotation()); err != nil {
			return class{}, expose.Plain, &core.LocalError{Err: err}
		}
	}
	if c.bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, c.deadline)
		defer cancel()
	}
	err := s.send(ctx, req)
	mayHoldGIL := errors.Is(err, errcode.ErrSessionKept) && !s.visitor.AnswersPing()
	if mayHoldGIL && !c.bounded && c.attempts == 1 {
		err = c.awaitSession(ctx, a.member, err)
	}
	if err == nil {
		return class{}, expose.Plain, nil
	}
	result := classify(err)
	if result.outcome != core.CallUnknown {
		return result, expose.Plain, err
	}
	if !c.bounded && c.extensions < maxExtensions {
		c.extensions++
		c.deadline = c.deadline.Add(time.Since(start))
	}
	if needsKey {
		return result, expose.Numbered, err
	}
	if core.CallIDOf(err) != "" {
		return result, expose.Once, err
	}
	return result, batchContract(req.Methods(), s.contract), err
}

// awaitSession tries a silent Python member for up to CallTimeout more, which does not count against
// the call.  The member may only hold the GIL, and the next one would silently give the client an empty
// session.  The wait ends when the nodes find the member dead.  err is that of the first try.
func (c *call) awaitSession(ctx context.Context, r *replica, err error) error {
	c.deadline = c.deadline.Add(c.p.opts.CallTimeout)
	giveUp := time.Now().Add(c.p.opts.CallTimeout)
	for errors.Is(err, errcode.ErrSessionKept) && ctx.Err() == nil && time.Now().Before(giveUp) {
		if c.p.isListedAsDead(r) {
			break
		}
		c.p.refetch(c.p.now())
		c.sleep(ctx)
		err = c.req.session.send(ctx, c.req.forwarded)
	}
	return err
}

// isListedAsDead reports whether the resolver's latest list has r as not alive, or lacks it.
func (p *Proxy) isListedAsDead(r *replica) bool {
	v := p.view.Load()
	if v == nil {
		return true
	}
	listed := v.find(r)
	return listed == nil || !listed.member.Alive
}

// isOneway reports whether the request has no reply, so that its success says nothing about the
// member's health.
func (c *call) isOneway(pin pinned) bool {
	switch c.req.kind {
	case oneway:
		return true
	case batch:
		return c.req.out == (*any)(nil) // SendBatch gets a nil pointer for the results of a oneway batch
	case callMethod, invoke:
		return !c.p.opts.Proxy.AwaitOneway && pin.IsOneway(c.req.name)
	}
	return false
}
