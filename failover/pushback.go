package failover

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
)

// A proxy knows only its own calls, so it may pick a member that is busy with other clients while
// another member is idle.  A member that limits its concurrent calls therefore offers pushback: with
// no free worker, it rejects the call at once and estimates the wait.  The proxy
// asks each member at most once.  If all are busy, the call queues at the member with the shortest
// estimate.
//
// Pushback is not a failure.  It counts neither against the member nor against the retry budget, and
// asking the next member continues the same attempt.

// waitFloor is the minimum duration assumed for a queued call of a method that has not been
// measured.  A member that has just started such a method estimates only a few milliseconds, which
// is meaningless.
const waitFloor = 10 * time.Millisecond

// search is the state of a call's search for an idle member.
type search struct {
	busy      []busyMember // the members that have answered with pushback
	continues bool         // the last answer was pushback, so the next send is not a retry
	over      bool         // all alternatives are busy, so the call queues from now on
}

// busyMember is a member that has answered a call with pushback.
type busyMember struct {
	*replica
	told         *callmeta.PushbackError // the member's estimate of the wait
	queuedBefore int64                   // replica.queued when the call was sent
}

// pushedBack reports whether err is a pushback, and returns the member's estimate of the wait.
func pushedBack(err error) (*callmeta.PushbackError, bool) {
	return errors.AsType[*callmeta.PushbackError](err)
}

// offersPushback reports whether the member offered pushback when it was last connected.
func (r *replica) offersPushback() bool {
	e, ok := r.endpoint.(coreEndpoint)
	return ok && e.OffersPushback()
}

// isMovable reports whether the request may go to whichever member is idle.  It may not if a key or
// a Picker chooses the member, or if it comes from a router's client, which has a session.
func (p *Proxy) isMovable(req *request) bool {
	switch req.kind {
	case callMethod, invoke, readAttr, writeAttr:
		return req.key == anyMember && p.opts.Pick == nil
	}
	return false
}

// asksForPushback reports whether the call should ask r for pushback instead of queueing there.
func (c *call) asksForPushback(r *replica, now int64) bool {
	if !r.offersPushback() || c.search.over || !c.p.isMovable(&c.req) {
		return false
	}
	if len(c.search.busy) > 0 { // even the last member is asked, since its wait may be the longest
		return true
	}
	v := c.p.view.Load()
	if v == nil {
		return false
	}
	busy := v.find(r)
	for i := range v.candidates {
		other := &v.candidates[i]
		if other != busy && !slices.Contains(c.tried, other.replica) && other.takesPushback(busy, now) {
			return true
		}
	}
	return false
}

// takesPushback is like mayRelieve, but a busy subset keeps its calls.  Otherwise every client of a
// busy group would connect to all members.
func (c *candidate) takesPushback(busy *candidate, now int64) bool {
	leavesSubset := c.isSpare && busy != nil && !busy.isSpare
	return !leavesSubset && c.mayRelieve(busy, now)
}

// noteBusy records a member's pushback.
func (c *call) noteBusy(member busyMember) {
	now := c.p.now()
	member.readmit(now) // pushback proves that the member is alive, as a PING would
	c.reached = now
	c.search.busy = append(c.search.busy, member)
}

// asked returns the members that have failed the call in this round, or answered with pushback.
func (c *call) asked() []*replica {
	asked := slices.Clip(c.tried)
	for _, member := range c.search.busy {
		asked = append(asked, member.replica)
	}
	return asked
}

// pickAfterPushback chooses the next member to try after pushback.  If all are busy, it chooses the
// member at which to queue.  It returns nil if no busy member is usable any more.
func (c *call) pickAfterPushback(v *view, now int64) *replica {
	if !c.search.over {
		first := c.search.busy[0]
		asked, busy := c.asked(), v.find(first.replica)
		next := c.p.draw(v, now, anyMember, c.req.name, func(other *candidate) bool {
			isIdleByFailing := first.told.RunsSameMethod && other.keepsFailing(c.req.name, first.replica)
			return other.takesPushback(busy, now) && !isIdleByFailing && !slices.Contains(asked, other.replica)
		})
		if next != nil {
			return next
		}
		c.search.over = true
	}
	usable := slices.DeleteFunc(slices.Clone(c.search.busy), func(member busyMember) bool {
		return member.retired.Load() || !member.isHealthy(now) || slices.Contains(c.tried, member.replica)
	})
	if len(usable) == 0 {
		return nil
	}
	best := shortestQueue(usable, c.deadline)
	best.queued.Add(1)
	return best
}

// shortestQueue returns the member at which a call would probably start first.  The calls of a burst
// all get the same estimates, and would all queue at one member.  So a member's estimate is raised
// by one Step for each call that this proxy has queued there since asking.
func shortestQueue(members []busyMember, deadline time.Time) *replica {
	isTooLate := func(m busyMember) bool { return !deadline.IsZero() && m.told.Wait >= time.Until(deadline) }
	if inTime := slices.DeleteFunc(slices.Clone(members), isTooLate); len(inTime) > 0 {
		members = inTime
	}
	var longestStep, longestWait time.Duration
	for _, m := range members {
		longestStep, longestWait = max(longestStep, m.told.Step), max(longestWait, m.told.Wait)
	}
	// If no member knows how long the method takes, a step as long as the longest wait spreads the calls evenly.
	guessedStep := cmp.Or(longestStep, longestWait+waitFloor)

	probableWait := func(m busyMember) time.Duration {
		ahead := m.queued.Load() - m.queuedBefore
		return m.told.Wait + time.Duration(ahead)*cmp.Or(m.told.Step, guessedStep)
	}
	return slices.MinFunc(members, func(a, b busyMember) int { return cmp.Compare(probableWait(a), probableWait(b)) }).replica
}
