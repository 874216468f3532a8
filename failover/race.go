package failover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// A slow attempt at a repeatable call is not canceled, because the next member may be just as slow.
// That holds even if its member answers no PING: a Python server that holds the GIL looks frozen.
// Instead the attempt races against backup attempts at other members.  The first reply wins, and
// cancels the rest.
const (
	// backupAfter is the interval at which a slow call considers another attempt.
	backupAfter = 750 * time.Millisecond
	// pingAfter is the time into each backupAfter interval at which the members with open attempts
	// are pinged.
	pingAfter = 250 * time.Millisecond
)

// race is an attempt with its backups.  The caller's goroutine makes the first attempt, and a timer
// starts supervise, which makes the others.  Most calls finish before that, and the proxy then
// reuses the race and its timer.
type race struct {
	p          *Proxy
	timer      *time.Timer
	firstEnded chan error    // capacity 1; gets the result of the first attempt
	supervised chan struct{} // capacity 1; signals that supervise and all backups have ended

	ctx      context.Context         // context of all attempts
	cancel   context.CancelCauseFunc // ends the race
	req      request
	contract expose.Contract
	retryOn  exceptionClasses
	first    *replica
	start    int64
	interval time.Duration // backupAfter, longer in later rounds
	hedgePolicy

	// The rest belongs to supervise while that runs.
	tried   []*replica // members that have failed the call, or answered with pushback
	open    []*replica // members with an attempt in flight
	effects effects    // those of the whole call, which gets them back
	results chan *backup
	ended   []*backup

	isFirstLate bool // the first attempt has been counted as late
}

// race sends the request to the attempt's member, and to others if that is slow.  If one of those
// replies first, race stores it in a, and returns its result.
func (c *call) race(ctx context.Context, a *attempt, pin pinned, contract expose.Contract, limit time.Time) error {
	p, p95 := c.p, c.p.methodLatencies.of(c.req.name)
	p.hedges.earn(1)
	p.failovers.earn(1)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !limit.IsZero() {
		var stop context.CancelFunc
		ctx, stop = deadline.At(ctx, limit)
		defer stop()
	}
	h, _ := p.races.Get().(*race)
	if h == nil {
		h = &race{p: p, firstEnded: make(chan error, 1), supervised: make(chan struct{}, 1)}
	}
	h.ctx, h.cancel, h.req, h.contract, h.first, h.start = ctx, cancel, c.req, contract, a.member, a.sent
	h.tried = c.asked()
	h.effects = c.effects
	h.retryOn = c.retryClasses(a.member, contract)
	h.interval = c.roundTimeout(backupAfter)
	h.hedgePolicy = c.hedgePolicy(a.member, contract, p95)
	if after := min(h.delay, pingAfter); h.timer == nil {
		h.timer = time.AfterFunc(after, h.supervise)
	} else {
		h.timer.Reset(after)
	}
	err := c.req.send(ctx, a.member, pin)
	inTime := h.timer.Stop()
	if took := p.now() - a.sent; p95 != nil && (err == nil || (p95.Load() != 0 && took > p95.Load())) {
		p95.observe(took)
	}
	if !inTime {
		return c.decide(h, a, err)
	}
	// The timer never fired, so no other goroutine has seen h, and it can be reused.
	*h = race{p: p, timer: h.timer, firstEnded: h.firstEnded, supervised: h.supervised}
	p.races.Put(h)
	return err
}

// supervise starts backups when they are due, until no attempt is open.
func (h *race) supervise() {
	defer func() { h.supervised <- struct{}{} }()
	p := h.p
	h.open, h.results = []*replica{h.first}, make(chan *backup)
	since := h.start // start of the current interval
	after := func(d time.Duration) <-chan time.Time { return time.After(d - time.Duration(p.now()-since)) }
	var hedge, rescue, ping, check <-chan time.Time
	if p.opts.AttemptTimeout == 0 {
		ping, check = after(pingAfter), after(h.interval)
	}
	if h.delay < h.interval || check == nil || h.isFixed {
		hedge = after(h.delay)
	}
	if h.halfTime != 0 {
		rescue = after(max(time.Duration(h.halfTime-h.start), h.delay))
	}
	hasPinged := true
	for closed := p.life.Done(); len(h.open) > 0; {
		select {
		case <-hedge:
			if h.isFixed {
				h.noteLate()
			}
			h.hedge()
		case <-rescue:
			h.rescue()
		case <-ping:
			hasPinged = h.ping(since)
		case <-check:
			h.check(since, hasPinged)
			since = p.now()
			ping, check = after(pingAfter), after(h.interval)
		case err := <-h.firstEnded:
			h.effects.record(p, h.first, h.start, classify(err).outcome, err)
			h.close(h.first, err)
		case b := <-h.results:
			h.effects.record(p, b.by, b.start, b.outcome(), b.err)
			h.close(b.by, b.err)
			if !errors.Is(b.err, core.ErrContractChanged) {
				h.ended = append(h.ended, b)
			} else if !b.isHedge {
				h.cancel(core.ErrSilent) // the retry loop goes on, under that member's contract
			}
		case <-closed:
			closed = nil
			h.cancel(core.ErrClosed)
		}
	}
}

// close records the end of the attempt at r.
func (h *race) close(r *replica, err error) {
	if isDecline(err, h.retryOn) {
		h.effects.recordDecline(r, err)
	}
	h.open = slices.DeleteFunc(h.open, func(open *replica) bool { return open == r })
	h.tried = append(h.tried, r)
}

// next picks a member that is not excluded and has no open attempt; nil if there is none, or if the
// race is over.
func (h *race) next(excluded []*replica) *replica {
	v := h.p.view.Load()
	if v == nil || h.ctx.Err() != nil {
		return nil
	}
	return h.p.pick(v, slices.Concat(excluded, h.open, h.effects.declined), h.p.now(), h.req.key, h.req.name)
}

// ping probes each member with an open attempt that has answered nothing after since.  It does
// nothing if the call has no other member to go to.
func (h *race) ping(since int64) (hasPinged bool) {
	h.p.refresh(h.p.now())
	v := h.p.view.Load()
	if v == nil || !slices.ContainsFunc(v.candidates, func(c candidate) bool { return !slices.Contains(h.open, c.replica) }) {
		return false
	}
	for _, r := range h.open {
		if !r.heardSince(since) {
			h.p.probe(r)
		}
	}
	return true
}

// check fails over if no member with an open attempt has answered anything after since, or is
// finishing its calls before it stops.  Otherwise it starts a hedged attempt if the policy allows one.
func (h *race) check(since int64, hasPinged bool) {
	alive := 0
	for _, r := range h.open {
		if r.heardSince(since) || r.endpoint.IsDraining() {
			alive++
		}
	}
	switch {
	case alive == 0 && !hasPinged: // Silence proves nothing, even if another member has joined meanwhile.
		h.p.refetch(h.p.now())
	case alive == 0:
		h.failOver()
	case alive < h.width && time.Duration(h.p.now()-h.start) >= h.delay:
		h.hedge()
	}
}

// hedge sends a slow call to one more member, if one may relieve the first.
func (h *race) hedge() {
	v, now := h.p.view.Load(), h.p.now()
	if v == nil || h.ctx.Err() != nil || (h.isFixed && h.hasHadItsHedge()) {
		return
	}
	slow, excluded := v.find(h.first), slices.Concat(h.tried, h.open, h.effects.declined)
	r := h.p.draw(v, now, anyMember, h.req.name, func(c *candidate) bool {
		return !slices.Contains(excluded, c.replica) && c.mayTakeHedge(h, slow, now)
	})
	if r != nil {
		h.launch(&backup{by: r, isHedge: true, needsResult: h.isFixed})
	}
}

// rescue hedges a call that has spent half of its time on one attempt, in any zone.  The method may
// hang at the only member of its zone, although that member answers PINGs.
func (h *race) rescue() {
	v, now := h.p.view.Load(), h.p.now()
	if v == nil || h.ctx.Err() != nil || len(h.open) != 1 {
		return
	}
	excluded := slices.Concat(h.tried, h.open, h.effects.declined)
	r := h.p.draw(v, now, anyMember, h.req.name, func(c *candidate) bool {
		return !slices.Contains(excluded, c.replica) && c.isHealthy(now) && !c.keepsFailing(h.req.name, h.first)
	})
	if r != nil {
		h.launch(&backup{by: r, isHedge: true, needsResult: true})
	}
}

// failOver tries another member, because all members with open attempts are unresponsive.
func (h *race) failOver() {
	h.p.refetch(h.p.now())
	r := h.next(h.tried)
	if r == nil { // begin another round
		h.tried = nil
		r = h.next(nil)
	}
	switch {
	case r == nil:
	case h.mayOverlap():
		h.launch(&backup{by: r})
	default:
		h.cancel(core.ErrSilent) // the retry loop goes on
	}
}

// decide finishes a race whose first attempt returned err after supervise had begun.  It waits for
// the backups, and prefers the reply of the first attempt.
func (c *call) decide(h *race, a *attempt, err error) error {
	isDeclined := isDecline(err, h.retryOn)
	answered := isAnswered(err) && !isDeclined
	mayGoOn := isDeclined || classify(err).retryable || errors.Is(err, core.ErrContractChanged)
	if answered || !mayGoOn {
		h.cancel(nil)
	}
	h.firstEnded <- err
	<-h.supervised
	c.effects = h.effects
	if h.isFirstLate {
		c.late = h.first
	}
	var winner *backup
	for _, b := range h.ended {
		told, isBusy := pushedBack(b.err)
		switch {
		case isBusy:
			c.p.budget.refund(1)
			c.noteBusy(busyMember{b.by, told, b.by.queued.Load()})
		case !h.isWonBy(b):
			if h.hasRaised(b) {
				c.score(h.ctx, b.by, b.start, core.CallException)
			}
			if isAnswered(b.err) {
				c.raised = b.err
			}
			if !answered {
				c.attempts++
				c.tried = append(c.tried, b.by)
			}
		case answered || winner != nil:
			b.drop(h.ctx)
		default:
			winner = b
		}
	}
	h.settleThrottles(winner)
	if winner == nil {
		return err
	}
	c.attempts++
	c.note(&attempt{member: h.first, start: a.sent, sent: a.sent}, err)
	if isDeclined {
		c.p.succeeded(h.ctx, h.first, a.sent, true)
		c.score(h.ctx, h.first, a.sent, core.CallException)
	} else {
		c.p.attemptLost(h.ctx, h.first, a.sent, err)
	}
	wasOvertaken := time.Duration(winner.start-a.sent) >= backupAfter && errors.Is(err, context.Canceled)
	if wasOvertaken && winner.err == nil && !h.isFirstLate { // Any member loses to one that raises at once.
		c.score(h.ctx, h.first, a.sent, core.CallUnknown)
	}
	c.noteLateWinner(h, winner)
	winner.adopt(h.ctx, &h.req)
	a.member, a.start, a.sent = winner.by, winner.start, winner.start
	return winner.err
}

func isAnswered(err error) bool { return classify(err).answered }

// attemptLost records an attempt that got no reply.  Being canceled because another attempt won is
// no fault of r.
func (p *Proxy) attemptLost(ctx context.Context, r *replica, start int64, err error) {
	switch {
	case errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded):
		p.overdue(ctx, r, start, err)
	case classify(err).fault:
		p.failed(ctx, r, err)
	}
}
