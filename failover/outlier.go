package failover

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// Outlier detection finds members that answer PING but fail their calls, by exceptions or timeouts.
// An exception may as well be the caller's fault, so a member is ejected only by comparison with a
// peer that succeeds at the same time.  When the ejection is over, one trial call decides whether
// the member is back, as in a half-open circuit breaker.
const (
	// failureGain is the weight of a call in the moving average (EWMA) of the failure rate.
	failureGain = 0.05
	// An outlier's failure rate exceeds a peer's by both outlierMargin and outlierFactor.  Ten
	// consecutive failures reach the margin.
	outlierMargin = 0.4
	outlierFactor = 4
	// minPeerWeight is the value of failureStats.weight after ten calls.  A peer with fewer calls is
	// not used for comparison.
	minPeerWeight = 0.4
	// outlierBase is the length of a first ejection.  Each further one doubles, up to outlierMax.
	outlierBase = time.Second
	outlierMax  = 30 * time.Second
)

// failureStats has the recent results of a replica's calls.  The replica's mu guards it.
type failureStats struct {
	rate        float64 // moving average of 1 for a failure and 0 for a success, starting at 0
	weight      float64 // the same average over a constant 1; rate/weight removes the bias of starting at 0
	lastSuccess int64
	lastFailure int64
	ejectedAt   int64
	ejectedFor  time.Duration // length of the latest ejection; 0 once the rate is low again
}

// isScored reports whether outlier detection applies to the call.  It does not with a key or a
// Picker, because members then get different kinds of calls, and their failure rates are not
// comparable.
func (c *call) isScored() bool {
	return c.req.key == anyMember && c.p.opts.Pick == nil && c.req.kind != doAttempt
}

// score records the result of an attempt that began at start, and ejects or readmits r.  An attempt
// that has been counted as late does not count again, but its timeout is remembered.
func (c *call) score(ctx context.Context, r *replica, start int64, outcome core.CallOutcome) {
	if !c.isScored() || c.req.onlyConnects() {
		return
	}
	p := c.p
	if r == c.late && outcome != core.CallUnknown {
		return
	}
	r.extendStreak(c.req.name, outcome)
	if outcome == core.CallOK {
		if r.scoreSuccess(start) {
			p.returned(ctx, r)
		}
		return
	}
	if r != c.late {
		p.scoreFailure(ctx, r, start, func(other candidate) bool { return other.replica != r })
	}
}

// scoreFailure records the failure of an attempt that began at start.  It ejects r if a peer does far
// better, and reports whether one does.
func (p *Proxy) scoreFailure(ctx context.Context, r *replica, start int64, isPeer func(candidate) bool) (isOutlier bool) {
	now, v := p.now(), p.view.Load()
	rate, previous := r.scoreFailure(now)
	if rate < outlierMargin || v == nil {
		return false
	}
	isBetter := func(other candidate) bool { return isPeer(other) && other.outperforms(rate, previous) }
	isOutlier = slices.ContainsFunc(v.candidates, isBetter)
	if isOutlier && r.ejectOutlier(start, now) {
		p.observe(EventEjected)
		p.opts.Logger.LogAttrs(ctx, slog.LevelWarn, "member ejected", slog.String("group", p.group),
			slog.String("member", r.uri.String()), slog.String("error", "its calls fail far more often than those of other members"))
	}
	return isOutlier
}

// scoreSuccess records a successful call, and reports whether that ends r's ejection as an outlier.
// It must be called after succeed, which sets r.answered.
func (r *replica) scoreSuccess(start int64) (back bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.failures
	s.add(0)
	s.lastSuccess = r.answered
	back = r.outlier.Load() != 0 && start > s.ejectedAt
	if back {
		r.outlier.Store(0)
		s.rate /= 2
	}
	if s.rate < failureGain/10 && r.outlier.Load() == 0 {
		s.rate, s.ejectedFor = 0, 0
	}
	return back
}

// scoreFailure records a failed call.  It returns the new failure rate, and the time of the previous
// failure.
func (r *replica) scoreFailure(now int64) (rate float64, previous int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.failures
	s.add(1)
	previous, s.lastFailure = s.lastFailure, now
	return s.rate, previous
}

func (s *failureStats) add(sample float64) {
	s.rate += failureGain * (sample - s.rate)
	s.weight += failureGain * (1 - s.weight)
}

// outperforms reports whether r has had a success at or after since, and its failure rate is far
// below rate.
func (r *replica) outperforms(rate float64, since int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.failures
	if r.outlier.Load() != 0 || s.weight < minPeerWeight || s.lastSuccess < since {
		return false
	}
	own := s.rate / s.weight
	return rate >= own+outlierMargin && rate >= own*outlierFactor
}

// ejectOutlier ejects r for the failure of a call that began at start.  Calls that were in flight
// together count once.  It reports whether r was no outlier before.
func (r *replica) ejectOutlier(start, now int64) (first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &r.failures
	first = r.outlier.Load() == 0
	if first || start >= s.ejectedAt+int64(s.ejectedFor) {
		s.ejectedAt, s.ejectedFor = now, min(max(2*s.ejectedFor, outlierBase), outlierMax)
		r.outlier.Store(now + int64(s.ejectedFor))
	}
	return first
}

// endTrial ends r's ejection as an outlier if the call that began at start was a trial call, and reports
// whether it did.
func (r *replica) endTrial(start int64) (back bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	back = r.outlier.Load() != 0 && start > r.failures.ejectedAt
	if back {
		r.outlier.Store(0)
	}
	return back
}

// beginTrial keeps other calls away from an outlier while one call tests it.
func (r *replica) beginTrial(now int64) {
	if until := r.outlier.Load(); until != 0 && now >= until {
		r.outlier.CompareAndSwap(until, now+int64(outlierBase))
	}
}
