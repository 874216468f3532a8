package failover

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// Hedged requests cut tail latency (Dean and Barroso, The Tail at Scale).  A member is sometimes
// slow because it collects garbage, its disk is busy, or it has just been stopped.  If the method
// may run twice concurrently, the proxy calls a second member once the first has exceeded the
// method's p95 latency.  The first reply wins, and the other attempt is canceled.  That adds about
// 5 % to the load, and the retry budget bounds it.

const (
	// minHedgeDelay is the minimum delay before a hedged attempt.  A shorter wait may be mere CPU
	// scheduling.
	minHedgeDelay = 2 * time.Millisecond
	// maxMeasuredMethods bounds the memory of a program that takes method names from its own
	// clients.
	maxMeasuredMethods = 256
)

// latencyP95 estimates the 95th percentile of a method's latency, in nanoseconds.  It is 0 before
// the first call.
type latencyP95 struct{ atomic.Int64 }

// observe adds a sample.  A slow one raises the estimate by as much as 19 fast ones lower it (Ma,
// Muthukrishnan and Sandler, Frugal Streaming for Estimating Quantiles).  Concurrent callers may
// lose a sample, which is harmless.
func (c *latencyP95) observe(took int64) {
	const share = 20
	old := c.Load()
	next := old
	switch {
	case old == 0:
		next = 10 * took // one call says little about the others
	case took > old:
		next += old * (share - 1) / 100
	default:
		next -= old / 100
	}
	if next = max(next, int64(minHedgeDelay)); next != old {
		c.Store(next)
	}
}

// methodLatencies holds the estimates for a group's methods, in a copy-on-write map.
type methodLatencies struct {
	byMethod atomic.Pointer[map[string]*latencyP95]
}

// of returns the estimate for a method; nil if there are too many methods.
func (p *methodLatencies) of(method string) *latencyP95 {
	known := p.byMethod.Load()
	if known != nil {
		if found := (*known)[method]; found != nil || len(*known) >= maxMeasuredMethods {
			return found
		}
	}
	next := map[string]*latencyP95{method: new(latencyP95)}
	if known != nil {
		maps.Copy(next, *known)
	}
	p.byMethod.CompareAndSwap(known, &next) // the loser of a race loses one sample
	return next[method]
}

// mayHedge reports whether the call may be hedged.  It may not if a Picker or a key has chosen a
// particular member.
func (c *call) mayHedge(contract expose.Contract) bool {
	p := c.p
	if !contract.MayHedge() || c.req.key != anyMember || p.opts.Pick != nil || p.opts.NoHedging {
		return false
	}
	switch c.req.kind {
	case callMethod, readAttr, invoke:
		v := p.view.Load()
		return v != nil && len(v.candidates) > 1
	}
	return false
}

// hedge is the second attempt at a call, which begins when its timer fires.  Most calls finish
// before that, and the proxy then reuses the hedge and its timer.
type hedge struct {
	p     *Proxy
	timer *time.Timer

	ctx    context.Context    // context of both attempts
	cancel context.CancelFunc // cancels ctx when one attempt has a reply
	req    request
	args   expose.Encoder // copy of req.encoded.Args from before the first attempt
	tried  []*replica     // members tried before the first attempt
	first  *replica       // member of the first attempt

	running sync.WaitGroup // guards what follows
	by      *replica       // member of the second attempt; nil if there was none
	start   int64
	twin    request // req with a result of its own
	err     error
}

// hedged sends the request to r, and also to another member if r is slow.  If that member replies
// first, hedged stores it in c.other and returns its result.
func (c *call) hedged(ctx context.Context, r *replica, limit time.Time) error {
	p, p95 := c.p, c.p.methodLatencies.of(c.req.name)
	ctx, cancel := context.WithDeadline(ctx, limit)
	defer cancel()
	if p95 == nil || p95.Load() == 0 {
		err := c.req.send(ctx, r)
		if err == nil && p95 != nil {
			p95.observe(p.now() - c.sent)
		}
		return err
	}
	h, _ := p.hedges.Get().(*hedge)
	if h == nil {
		h = &hedge{p: p}
	}
	h.ctx, h.cancel, h.req, h.tried, h.first = ctx, cancel, c.req, c.tried, r
	if c.req.kind == invoke {
		h.args = c.req.encoded.Args
	}
	h.begin(time.Duration(p95.Load()))
	err := c.req.send(ctx, r)
	inTime := h.timer.Stop()
	if err == nil || !inTime {
		p95.observe(p.now() - c.sent)
	}
	if inTime {
		h.running.Done()
		*h = hedge{p: p, timer: h.timer}
		p.hedges.Put(h)
		return err
	}
	return c.decide(h, err)
}

func (h *hedge) begin(after time.Duration) {
	h.running.Add(1)
	if h.timer == nil {
		h.timer = time.AfterFunc(after, h.run)
	} else {
		h.timer.Reset(after)
	}
}

// run makes the second attempt, if another member is healthy and the retry budget has a token.
func (h *hedge) run() {
	defer h.running.Done()
	p, now := h.p, h.p.now()
	v := p.view.Load()
	if v == nil || core.WantsReplyAnnotations(h.ctx) || !h.copyRequest() {
		return
	}
	r := p.pick(v, append(slices.Clip(h.tried), h.first), now, anyMember)
	if r == nil || !v.isBest(r) || !p.budget.withdraw(now) {
		return
	}
	r.inflight.Add(1)
	defer p.leave(r)
	h.by, h.start = r, now
	if r.metadata.Load() == nil {
		if h.err = r.connect(h.ctx, p.opts.ConnectTimeout); h.err != nil {
			return
		}
		h.start = p.now()
	}
	if !mergeContracts(h.req.contract, r.contract(h.req.name)).MayHedge() {
		h.by = nil
		return
	}
	p.observe(EventHedge)
	if h.err = h.twin.send(h.ctx, r); isAnswered(h.err) {
		h.cancel()
	}
}

// isBest reports whether r is alive and in the preferred zone.
func (v *view) isBest(r *replica) bool {
	return r.ejected.Load() == 0 && slices.ContainsFunc(v.candidates, func(c candidate) bool { return c.replica == r && c.tier == 0 })
}

// copyRequest fills in h.twin.  It returns false if out is no valid pointer, which the first
// attempt will report.
func (h *hedge) copyRequest() bool {
	h.twin = h.req
	if h.req.kind == invoke {
		h.twin.encoded = h.req.encoded.Twin(h.args)
		return true
	}
	if h.req.out == nil {
		return true
	}
	out := reflect.ValueOf(h.req.out)
	if out.Kind() != reflect.Pointer || out.IsNil() {
		return false
	}
	h.twin.out = reflect.New(out.Type().Elem()).Interface()
	return true
}

func isAnswered(err error) bool { return err == nil || classify(err).answered }

// decide finishes a call whose first attempt returned err after the hedge's timer had fired.  It
// waits for the second attempt, and prefers the reply of the first.
func (c *call) decide(h *hedge, err error) error {
	answered := isAnswered(err)
	if answered {
		h.cancel()
	}
	h.running.Wait()
	switch {
	case h.by == nil:
		return err
	case answered:
		h.drop()
		return err
	}
	c.attempts++
	if !isAnswered(h.err) {
		c.tried = append(c.tried, h.by)
		c.mayHaveRun = c.mayHaveRun || classify(h.err).outcome == core.CallUnknown
		c.p.attemptLost(h.ctx, h.by, h.start, h.err)
		return err
	}
	c.p.attemptLost(h.ctx, h.first, c.sent, err)
	h.adopt()
	c.other, c.sent = h.by, h.start
	return h.err
}

// attemptLost records an attempt that got no reply.  Being canceled because the other attempt won
// is no fault of r.
func (p *Proxy) attemptLost(ctx context.Context, r *replica, start int64, err error) {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		p.overdue(ctx, r, start, err)
		return
	}
	p.failed(ctx, r, err)
}

// adopt makes the result of the second attempt that of the call.
func (h *hedge) adopt() {
	switch {
	case h.req.kind == invoke:
		h.req.encoded.Result = h.twin.encoded.Result
	case h.req.out != nil && h.err == nil:
		reflect.ValueOf(h.req.out).Elem().Set(reflect.ValueOf(h.twin.out).Elem())
	}
}

// drop discards the result of the second attempt, and closes it if it is a stream.
func (h *hedge) drop() {
	if h.req.kind == invoke {
		h.twin.encoded.Free()
		return
	}
	if h.req.out == nil {
		return
	}
	result := reflect.ValueOf(h.twin.out).Elem().Interface()
	if raw, ok := result.(core.Raw); ok {
		result = raw.Stream
	}
	if s, ok := result.(*core.Stream); ok && s != nil {
		s.Close(h.ctx)
	}
}
