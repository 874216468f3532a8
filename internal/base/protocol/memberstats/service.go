package memberstats

import (
	"fmt"
	"math"
	"time"
)

// Overloaded is a problem of a whole service, beside [Hung].
const Overloaded = "overloaded"

// Verdict is the evaluation of a whole service.
type Verdict struct {
	Object   string
	Problem  string // Hung, Overloaded, or empty
	Evidence string
	// OnlyMember is the URI of the member that gets all calls, or empty if several do.
	OnlyMember string
	// IsPartlyCounted says that many of its members send no reports.  Those may be answering well.
	IsPartlyCounted bool
}

const (
	// maxUnanswered is the share of attempts that a service may refuse or answer late.  Clients retry
	// refused attempts, so a smaller share seldom reaches a caller.
	maxUnanswered = 0.2
	// minTrouble is for how many seconds attempts must have gone unanswered.  One burst, or the
	// refusals during a handover, are over before anybody could act.
	minTrouble = 10

	// A call without a deadline hangs only if it takes hungFactor times the service's mean.
	hungFactor = 10
)

// past is what a service has done before.  It outlasts a restart of all members, so that a new
// version is compared with the one that it replaces.
type past struct {
	total    counts
	reported time.Time
}

// Service evaluates a service by the reports of those members that get its calls.
func (t *Table) Service(name string, uris []string) Verdict {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := service{past: t.pasts[name]}
	for _, uri := range uris {
		if h := t.members[key{name, uri}]; h != nil {
			s.members = append(s.members, h)
		}
	}
	verdict := Verdict{Object: name}
	if len(uris) == 1 {
		verdict.OnlyMember = uris[0]
	}
	verdict.IsPartlyCounted = 2*len(s.members) <= len(uris)
	if !verdict.IsPartlyCounted && s.past != nil {
		verdict.Problem, verdict.Evidence = s.evaluate()
	}
	return verdict
}

func (s service) evaluate() (problem, evidence string) {
	if evidence := s.hung(); evidence != "" {
		return Hung, evidence
	}
	if evidence := s.overloaded(); evidence != "" {
		return Overloaded, evidence
	}
	return "", ""
}

// service has the histories of the members of one service.  The methods that are named after a
// problem return the evidence for it, or an empty string.
type service struct {
	members []*history
	past    *past
}

// recent returns the counts of the latest window.  If those are fewer calls than wanted, it goes
// further back.
func (s service) recent(wanted float64) counts {
	var window, extended counts
	for _, h := range s.members {
		window = window.plus(h.recent(0))
		extended = extended.plus(h.evidence(wanted))
	}
	if window.attempts() >= wanted {
		return window
	}
	return extended
}

func (s service) isTroubleLasting() bool {
	for _, h := range s.members {
		if h.unansweredAt-h.unansweredFrom >= minTrouble && h.latest.Uptime-h.unansweredAt < maxIdle {
			return true
		}
	}
	return false
}

// hasSoundMember reports whether one member is busy and has few bad calls.  The fault is then not
// the service's, and the comparison of the members finds it.
func (s service) hasSoundMember() bool {
	for _, h := range s.members {
		if c := h.recent(0); c.attempts() >= minCalls && c.unanswered() < maxUnanswered/peerFactor*c.attempts() {
			return true
		}
	}
	return false
}

// hung finds a service that has stopped answering.  An attempt is unanswered if it was refused, or was
// answered after its deadline.  Refusals do not count while the member's streams deliver.  The service is
// hung in any of these cases:
//
//   - It has not answered any call in time for minTrouble seconds, and at least minBad attempts were
//     unanswered in that time.
//   - One call has blocked every replica of a Go object for maxSilent seconds.
//   - It has not answered any call for maxSilent seconds, and at least minPiledUp calls without a
//     deadline are open.  The oldest has run for maxSilent seconds, and for hungFactor times the
//     service's mean duration.
func (s service) hung() string {
	silent, blocked := math.Inf(1), math.Inf(1) // seconds, the minimum over the members
	var unanswered, open, oldest float64
	for _, h := range s.members {
		now := countsOf(&h.latest)
		silent = min(silent, now.uptime-h.answered.uptime)
		blocked = min(blocked, h.latest.Blocked)
		isDelivering := h.deliveredAt > 0 && now.uptime-h.deliveredAt < minTrouble
		unanswered += now.since(h.answered).unexcused(isDelivering)
		open += now.open
		oldest = max(oldest, h.latest.Oldest)
	}

	switch {
	case silent >= minTrouble && unanswered >= minBad && s.isTroubleLasting():
		return fmt.Sprintf("none of the last %.0f attempts to call it was answered in time", unanswered)
	case blocked >= maxSilent:
		return fmt.Sprintf("one call has blocked it for %.0f s", blocked)
	case silent >= maxSilent && open >= minPiledUp && s.isUnusuallyLong(oldest):
		return fmt.Sprintf("%.0f calls have run for up to %.0f s, and it answers none", open, oldest)
	}
	return ""
}

// isUnusuallyLong tells a hang from long jobs and long polls, for calls that have no deadline.  Stock
// clients never send one, so their service counts as hung only if its earlier calls were much quicker.
func (s service) isUnusuallyLong(seconds float64) bool {
	before := s.past.total
	if before.calls < minCalls || seconds < max(maxSilent, hungFactor*before.seconds/before.calls) {
		return false
	}
	wasAlwaysQuick := before.slow < 0.01*before.calls
	keepsPilingUp := s.recent(0).open >= minPiledUp
	return wasAlwaysQuick || keepsPilingUp
}

// hasResumed reports whether the trouble was an outage, such as a hang or a full disk, and all calls
// have been answered since.  A pause in an overload proves less, because the next burst may follow.
func (s service) hasResumed() bool {
	sinceAnswer, sinceTrouble := math.Inf(1), math.Inf(1) // seconds
	var lost float64
	for _, h := range s.members {
		lost += h.lostInOutage
		sinceAnswer = min(sinceAnswer, h.latest.Uptime-h.answered.uptime)
		if h.unansweredAt > 0 {
			sinceTrouble = min(sinceTrouble, h.latest.Uptime-h.unansweredAt)
		}
	}
	return lost >= minBad && sinceAnswer < sinceTrouble
}

// hasCalmedDown reports whether each member has lost no attempt for twice its longest recent gap between
// losses.  So the verdict on a steady overload ends promptly, but does not flap between bursts.
func (s service) hasCalmedDown() bool {
	for _, h := range s.members {
		calm := h.latest.Uptime - h.unansweredAt
		isStuck := h.latest.RunningLate > 0
		if h.unansweredAt > 0 && (isStuck || calm < 2*h.longestPause) {
			return false
		}
	}
	return true
}

// overloaded finds a service that has left attempts unanswered for minTrouble seconds.  They must be at
// least the share maxUnanswered of its recent attempts, and at least minBad in number.  An overload can
// come in waves, so the verdict lasts until hasCalmedDown, which takes about 5 s after a steady overload.
func (s service) overloaded() string {
	if !s.isTroubleLasting() || s.hasResumed() || s.hasCalmedDown() || s.hasSoundMember() {
		return ""
	}
	window := s.recent(0)
	hasRecovered := window.attempts() > 0 && window.unanswered() <= 0
	c := s.recent(minCalls)
	if hasRecovered || c.unanswered() < max(minBad, maxUnanswered*c.attempts()) {
		return ""
	}
	return fmt.Sprintf("%.0f of the last %.0f attempts to call it were refused or answered too late", c.unanswered(), c.attempts())
}
