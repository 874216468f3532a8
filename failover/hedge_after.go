package failover

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// With [Options].HedgeAfter, the caller says how long a call may take.  An attempt that takes longer is
// late.  It gets a hedge, and also counts as a failure for outlier detection.  Hedges alone would feed a
// slow member, because its canceled attempts make it look idle, and no hedge can overtake a long call.

// mayHedgeAfter reports whether [Options].HedgeAfter applies to methods with the contract.
func mayHedgeAfter(contract expose.Contract) bool {
	return contract.MayHedge() && contract.Repeat() != expose.Numbered
}

// hedgesAfter reports whether [Options].HedgeAfter applies to an attempt at r.
func (c *call) hedgesAfter(r *replica, contract expose.Contract) bool {
	return c.p.opts.HedgeAfter > 0 && mayHedgeAfter(contract) && c.mayHedge(contract) && !r.isReplicated.Load()
}

// fixedPolicy returns the policy of a call to which [Options].HedgeAfter applies.
func (c *call) fixedPolicy(contract expose.Contract) hedgePolicy {
	if c.search.over { // The call waits in a queue, so its duration says nothing about the member.
		return hedgePolicy{delay: never, width: 1}
	}
	return hedgePolicy{delay: c.p.opts.HedgeAfter, width: 2, halfTime: c.halfTime(contract), isFixed: true}
}

// noteLate counts the first attempt as late, if it is still open.
func (h *race) noteLate() {
	if h.ctx.Err() == nil && slices.Contains(h.open, h.first) {
		h.isFirstLate = h.p.scoreLate(h.ctx, h.first, h.req.name, h.start)
	}
}

// hasHadItsHedge reports whether a late call must not go to a further member.  A call gets another
// hedge only if the earlier one was lost or declined.
func (h *race) hasHadItsHedge() bool {
	hasAnswered := func(b *backup) bool { return isAnswered(b.err) && !isDecline(b.err, h.retryOn) }
	return len(h.open) >= h.width || slices.ContainsFunc(h.ended, hasAnswered)
}

// noteLateWinner counts the backup that has won a race as late, if it is.  Otherwise a member would
// look better than its peers for winning hedges, although all are equally slow.
func (c *call) noteLateWinner(h *race, winner *backup) {
	isLate := h.isFixed && time.Duration(c.p.now()-winner.start) > h.delay
	if isLate && c.p.scoreLate(h.ctx, winner.by, h.req.name, winner.start) {
		c.late = winner.by
	}
}

// scoreLate counts an attempt that began at start as a failure of r, and reports whether it did.  It
// compares r only with members in no worse a zone, because slow calls must not leave their zone.
func (p *Proxy) scoreLate(ctx context.Context, r *replica, method string, start int64) (isCounted bool) {
	v := p.view.Load()
	if v == nil {
		return false
	}
	slow := v.find(r)
	isPeer := func(other candidate) bool { return slow != nil && other.replica != r && other.tier <= slow.tier }
	if !slices.ContainsFunc(v.candidates, isPeer) {
		return false
	}
	r.extendStreak(method, core.CallException) // CallUnknown would let hedges leave the zone
	if isOutlier := p.scoreFailure(ctx, r, start, isPeer); !isOutlier && r.endTrial(start) {
		// The peers are late too, perhaps because they have r's load.  No trial call would ever succeed.
		p.returned(ctx, r)
	}
	return true
}
