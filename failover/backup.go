package failover

import (
	"context"
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// backup is a further attempt of a [race].
type backup struct {
	by      *replica
	isHedge bool     // the earlier attempts are merely slow; false if their members are unresponsive
	witness *witness // nil for a hedge
	start   int64
	req     request          // the call's request, with a result of its own
	reply   core.Annotations // annotations of the reply, if the caller wants them
	sent    bool             // the attempt got beyond connecting
	err     error

	needsResult bool // its exception does not end the race
}

// isWonBy reports whether a backup that has ended has the call's reply.
func (h *race) isWonBy(b *backup) bool {
	if b.err == nil {
		return true
	}
	return isAnswered(b.err) && !b.needsResult && !isDecline(b.err, h.retryOn)
}

// hasRaised reports whether the method of a backup has ended with an error.
func (h *race) hasRaised(b *backup) bool {
	return b.err != nil && (isAnswered(b.err) || isDecline(b.err, h.retryOn))
}

// mayOverlap reports whether the request can be in flight twice.  It cannot if the caller makes
// the attempts, or if out is no valid pointer, which the first attempt will report.
func (h *race) mayOverlap() bool {
	if h.req.kind == doAttempt {
		return false
	}
	out := reflect.ValueOf(h.req.out)
	return h.req.out == nil || (out.Kind() == reflect.Pointer && !out.IsNil())
}

// mayRiskMember reports whether b stays within [Options].MaxCrashes.  A hedge is never needed, so it
// assumes that the request ends every member that it has reached.
func (h *race) mayRiskMember(b *backup) bool {
	crashes := h.effects.countCrashes()
	if b.isHedge && h.addsLoad() {
		crashes = len(h.effects.reached(h.open))
	}
	return h.p.opts.mayRiskMember(crashes) && !h.effects.hasSilencedTooMany(h.p, h.open)
}

// outcome returns the outcome of a backup that has ended.
func (b *backup) outcome() core.CallOutcome {
	if !b.sent {
		return core.CallNotExecuted
	}
	return classify(b.err).outcome
}

// launch starts b, unless it is throttled or the retry budget has no token.
func (h *race) launch(b *backup) {
	p, r, now := h.p, b.by, h.p.now()
	if len(h.effects.declined) > 0 && len(h.effects.declined)+len(h.open) >= maxDeclines {
		return
	}
	if !h.mayOverlap() || !h.mayRiskMember(b) || h.isThrottled(b, now) || !p.budget.withdraw(now) {
		return
	}
	if b.isHedge && h.addsLoad() {
		p.hedges.charge(now)
	}
	if !b.isHedge {
		b.witness = h.effects.addWitness(p, r, h.contract)
	}
	b.start, b.req = now, h.req
	if h.req.kind == invoke {
		b.req.encoded = h.req.encoded.Twin(h.req.encoded.Args)
	} else if h.req.out != nil {
		b.req.out = reflect.New(reflect.TypeOf(h.req.out).Elem()).Interface()
	}
	if b.isHedge {
		p.observe(EventHedge)
	} else {
		p.observe(EventAttempt)
		p.observe(EventRetry)
	}
	h.open = append(h.open, r)
	r.inflight.Add(1)
	go func() {
		b.err = h.send(b)
		switch {
		case h.isWonBy(b):
			h.cancel(nil)
		case h.hasRaised(b):
			p.succeeded(h.ctx, r, b.start, true)
		case h.ctx.Err() != context.Canceled:
			p.attemptLost(h.ctx, r, b.start, b.err)
		}
		p.leave(r)
		h.results <- b
	}()
}

// send makes the attempt, unless its member's contract differs from that of the first attempt.
func (h *race) send(b *backup) (err error) {
	pin := b.by.pinned()
	if pin == nil {
		if pin, err = h.p.connect(h.ctx, b.by, h.p.opts.ConnectTimeout); err != nil {
			return err
		}
		b.start = h.p.now()
		b.by.connected.Store(b.start)
	}
	b.witness.ping(h.ctx)
	c := h.p.contract(&b.req, pin)
	differs := c.Repeat() != h.contract.Repeat() || (h.contract.MayHedge() && !c.MayHedge())
	if differs {
		if m, err := b.by.endpoint.Metadata(h.ctx); err != nil {
			return err
		} else if b.req.isMissingFrom(m) { // unlike a changed contract, this must not cancel the open attempts
			return &core.LocalError{Err: python.AttributeError.New("%s lacks %s", b.by.uri, b.req.name)}
		}
		return &core.LocalError{Err: core.ErrContractChanged}
	}
	b.sent = true
	// A hedge that has to queue would only take the turn of another call.
	b.req.mayPushBack = b.isHedge && b.by.offersPushback() && h.p.isMovable(&b.req)
	ctx := h.ctx
	if core.WantsReplyAnnotations(ctx) {
		ctx = core.WithReplyAnnotations(ctx, &b.reply)
	}
	return b.req.send(ctx, b.by, pin)
}

// adopt makes the backup's result that of the call.
func (b *backup) adopt(ctx context.Context, call *request) {
	if reply := core.ReplyAnnotationsFrom(ctx); reply != nil {
		*reply = b.reply
	}
	switch {
	case call.kind == invoke:
		call.encoded.Result = b.req.encoded.Result
	case call.out != nil && b.err == nil:
		reflect.ValueOf(call.out).Elem().Set(reflect.ValueOf(b.req.out).Elem())
	}
}

// drop discards the backup's result, and closes it if it is a stream.
func (b *backup) drop(ctx context.Context) {
	if b.req.kind == invoke {
		b.req.encoded.Free()
		return
	}
	if b.req.out == nil {
		return
	}
	result := reflect.ValueOf(b.req.out).Elem().Interface()
	if raw, ok := result.(core.Raw); ok {
		result = raw.Stream
	}
	if s, ok := result.(core.Stream); ok {
		result = &s
	}
	if s, ok := result.(*core.Stream); ok && s != nil {
		s.Close(ctx)
	}
}
