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

// Now and then a member takes long for a call that it mostly answers at once: it collects garbage,
// its disk is busy, or it has just been stopped.  If the method may run twice at the same time, a
// second member is asked when the first has not answered after the time that nearly all calls of
// the method take.  The first answer wins, and the other attempt is cancelled (Dean and Barroso,
// The Tail at Scale).  That costs one call of twenty more, and the retry budget bounds it.

const (
	// hedgeLeast is the least time after which a second member is asked.  Within it the processor
	// may simply have had other work.
	minHedgeDelay = 2 * time.Millisecond
	// maxPaces bounds how many methods are measured, should a program take their names from others.
	maxMeasuredMethods = 256
)

// pace is the time in nanoseconds within which 19 of 20 calls of a method are answered; 0 before
// the first.
type latencyP95 struct{ atomic.Int64 }

// observe takes a call into account.  A slow one raises the time by as much as 19 fast ones lower
// it (Ma, Muthukrishnan and Sandler, Frugal streaming for estimating quantiles).  Callers that
// observe at once may lose one, which does no harm.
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

// paces are those of a group's methods.  The map is replaced as a whole.
type methodLatencies struct {
	byMethod atomic.Pointer[map[string]*latencyP95]
}

// of returns the pace of a method; nil if there are too many methods.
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
	p.byMethod.CompareAndSwap(known, &next) // whoever loses measures from the next call on
	return next[method]
}

// mayHedge reports whether a second member may be asked while the first works on the call.  A
// policy or a key has chosen that very member for a reason.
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

// hedge is the second attempt at a call, which begins when its timer fires.  Until then it costs
// little, since most calls do not get that far: a proxy uses a hedge again whose timer was stopped.
type hedge struct {
	p     *Proxy
	timer *time.Timer

	ctx    context.Context    // of both attempts
	cancel context.CancelFunc // ends it: one of them was answered
	req    request
	args   expose.Encoder // of req.encoded, from before the first attempt
	tried  []*replica     // before
	first  *replica       // has the first attempt

	running sync.WaitGroup // guards what follows
	by      *replica       // that was asked; nil if there was no second attempt
	start   int64
	twin    request // req with a result of its own
	err     error
}

// hedged sends the request to r, and to another member as well if r takes long.  If that one
// answers first, it is c.other, and the result is its.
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

// run makes the second attempt, if another member is well and the retry budget has something left.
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

// copyRequest makes twin; it returns false if the result has nowhere to go, which the first attempt
// will notice.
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

// decide ends a call whose first attempt has returned err after the second had begun.  It waits for
// that one, and returns the answer of the first if there is one.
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

// lost is told of an attempt without an answer.  That the other one was faster is no fault.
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

// drop forgets the result of the second attempt.  If that is a stream, somebody has to close it.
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
