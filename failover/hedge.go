package failover

import (
	"maps"
	"math"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// Hedged requests cut tail latency (Dean and Barroso, The Tail at Scale).  A member is sometimes
// slow because it collects garbage, its disk is busy, or it has just been stopped.  If the method
// may run twice concurrently, the proxy calls a second member once the first has exceeded the
// method's p95 latency.  The first reply wins, and the other attempt is canceled.  That adds about
// 5 % to the load, and the throttle bounds it.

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
		next = 10 * took // start high, because a single sample is unreliable
	case took > old:
		next += old * (share - 1) / 100
	default:
		next -= old / 100
	}
	next = max(next, int64(minHedgeDelay))
	if next != old {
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

// hedgePolicy says when a slow call is also sent to further members, although its members are alive.
type hedgePolicy struct {
	delay time.Duration
	width int // maximum number of concurrent attempts at live members
	// halfTime is when a call that still has only one attempt may be hedged in another zone.  Zero
	// means never.
	halfTime int64
	isFixed  bool // the delay is Options.HedgeAfter
}

// never is a delay that does not end.
const never = time.Duration(math.MaxInt64)

// hedgePolicy returns the policy of a repeatable call whose first attempt goes to r.  p95 may be nil.
func (c *call) hedgePolicy(r *replica, contract expose.Contract, p95 *latencyP95) hedgePolicy {
	if c.hedgesAfter(r, contract) {
		return c.fixedPolicy(contract)
	}
	h := hedgePolicy{width: 2}
	if p95 != nil {
		h.delay = time.Duration(p95.Load())
	}
	if c.isExclusive() || (h.delay == 0 && c.p.opts.AttemptTimeout > 0) {
		return hedgePolicy{delay: never, width: 1}
	}
	if h.delay > backupAfter && !c.deadline.IsZero() { // leave the second member time to answer
		h.delay = max(min(h.delay, time.Until(c.deadline)/2), backupAfter)
	}
	if h.delay == 0 || !c.mayHedge(contract) {
		h.delay = max(h.delay, backupAfter)
	}
	if contract.Repeat() == expose.Numbered {
		// Two nodes of five may be cut off from the quorum, so it may take three attempts.  The
		// idempotency key makes the call run only once.
		h.width = 3
	}
	h.halfTime = c.halfTime(contract)
	return h
}

// halfTime returns when half of a read-only call's time is gone.  It returns 0 for other calls, and
// if the proxy has no zone to leave.
func (c *call) halfTime(contract expose.Contract) int64 {
	if c.p.opts.Zone == "" || c.deadline.IsZero() || contract.Repeat() != expose.ReadOnly {
		return 0
	}
	end := int64(c.deadline.Sub(c.p.epoch))
	return c.begun + (end-c.begun)/2
}

// isExclusive reports whether hedging is off: the call stays with its member while that is alive.
func (c *call) isExclusive() bool {
	return c.req.key != anyMember || c.p.opts.Pick != nil || c.p.opts.NoHedging
}

// mayHedge reports whether the call may be hedged as early as its p95.
func (c *call) mayHedge(contract expose.Contract) bool {
	return contract.MayHedge() && !c.isExclusive() && (c.req.kind == callMethod || c.req.kind == readAttr || c.req.kind == invoke)
}

// mayRace reports whether an attempt may get backups.
func (c *call) mayRace(contract expose.Contract) bool {
	if !isRepeatable(contract) {
		return false
	}
	if c.p.opts.AttemptTimeout > 0 {
		v := c.p.view.Load()
		return c.mayHedge(contract) && v != nil && len(v.candidates) > 1
	}
	members, fixed := c.p.resolver.(static)
	return !fixed || len(members) > 1 // any other group may gain a member during the call
}
