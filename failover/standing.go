package failover

import (
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// This file judges members, from what health.go, outlier.go, streak.go and running.go have recorded.
// It answers two questions: which members a call tries first (currentTier), and which may take a call
// from a member that is merely busy or slow (mayRelieve).

// standing says whether a member answers.
type standing uint8

const (
	inService standing = iota
	suspected          // it has been silent, and a PING is under way
	stalled            // it is ejected only because calls have timed out, or waited too long in its queue
	down               // it is ejected because it cannot be reached, or takes no calls
)

func (r *replica) standing(now int64) standing {
	switch until := r.ejected.Load(); {
	case until == 0:
		return inService
	case until == untilPinged && now < r.graceEnds.Load():
		return inService
	case until == untilPinged:
		return suspected
	case r.isStalled.Load():
		return stalled
	}
	return down
}

// isHealthy reports whether the replica is in service, and no outlier.
func (r *replica) isHealthy(now int64) bool {
	return r.standing(now) == inService && r.outlier.Load() == 0
}

// isEjected reports whether the replica is ejected because it is stalled or down.  Outliers do not count.
func (r *replica) isEjected(now int64) bool {
	s := r.standing(now)
	return s == stalled || s == down
}

// Members are tried in the order of their tiers, the lowest first.  Ejected members come last, but
// they are still used when no other is left, as in Envoy's panic mode: calls are then the best
// probes.
const (
	tierOtherZone = 1
	tierBusy      = 1 // replaces tierOtherZone for calls by key, see Options.KeyLoad
	tierSuspect   = 2
	tierEjected   = 4
)

// tierOf returns the part of a member's tier that follows from the resolver's list.
func tierOf(m Member, zone string) int {
	tier := 0
	if zone != "" && m.Zone != zone {
		tier += tierOtherZone
	}
	if !m.Alive {
		tier += tierSuspect
	}
	return tier
}

// currentTier returns the tier of a member for one call.  It also probes a member whose ejection is
// over, or that keeps its keys only for as long as it answers PINGs.
func (p *Proxy) currentTier(c *candidate, now int64, key keyHash) int {
	tier, hasKey := c.tier, key != anyMember
	if hasKey {
		tier &^= tierOtherZone // a key has the same member for the clients of all zones
	} else if now < c.outlier.Load() {
		tier |= tierSuspect
	}
	s := c.standing(now)
	if s == inService {
		return tier
	}
	keepsKey := hasKey && (s == suspected || (s == stalled && p.keysHaveState()))
	if keepsKey || now >= c.ejected.Load() {
		p.probe(c.replica)
	}
	if keepsKey {
		return tier
	}
	return tier + tierEjected
}

// mayRelieve reports whether c is fit to take a call from a member that is merely busy or slow.  It must
// be healthy, and in no worse a zone.  busy is nil if that member has left the group.  Callers also check
// keepsFailing, since each has its own evidence of what the other member is busy with.
func (c *candidate) mayRelieve(busy *candidate, now int64) bool {
	return c.isHealthy(now) && (busy == nil || c.tier <= busy.tier)
}

const (
	// failingStreak is how many calls of a method must fail in a row until a member keeps failing.  A
	// method that raises for a third of its arguments seldom gets that far.
	failingStreak = 10
	// unprovenStreak replaces failingStreak for hedges at a member that has never had a success.
	unprovenStreak = 2
	// failingFactor is how many times a peer's failure rate the member must have too.  So a method that
	// nearly always raises, at all members, makes no difference.
	failingFactor = 2
)

// keepsFailing reports whether a method keeps failing at r, unlike at its peer.  A member that raises
// at once is always idle.  If that won it calls, no peer would get the successes that outlier detection
// needs.  It matters only if that method keeps the peer busy: otherwise the peer might raise just the same.
func (r *replica) keepsFailing(method string, peer *replica) bool {
	failed, own := r.recentFailures(method)
	if failed.length < failingStreak {
		return false
	}
	_, other := peer.recentFailures(method)
	return own.rate > failingFactor*other.rate
}

// mayTakeHedge is mayRelieve for the hedge of a race.  slow is the candidate of its first member.
func (c *candidate) mayTakeHedge(h *race, slow *candidate, now int64) bool {
	method, isLate := h.req.name, time.Duration(now-h.start) >= backupAfter
	if isLate && h.contract.Repeat() == expose.Numbered {
		// The first member may be a replica that is cut off from the others, and all give the same reply.
		return c.isHealthy(now)
	}
	if first, _ := h.first.recentFailures(method); isLate && now < first.mayHangUntil {
		// The method may hang there, although the member answers PINGs.  Any zone is better than that.
		return c.isHealthy(now) && !c.keepsFailing(method, h.first)
	}
	// Without Options.HedgeAfter, the exception of a hedge ends a good attempt, so less evidence is enough.
	failed, stats := c.recentFailures(method)
	hasOnlyFailed := !h.isFixed && stats.lastSuccess == 0 && failed.length >= unprovenStreak
	return !hasOnlyFailed && c.mayRelieve(slow, now) && !c.keepsFailing(method, h.first)
}

// find returns the candidate of r, or nil if r has left the group.
func (v *view) find(r *replica) *candidate {
	i := slices.IndexFunc(v.candidates, func(c candidate) bool { return c.replica == r })
	if i < 0 {
		return nil
	}
	return &v.candidates[i]
}
