package memberstats

import (
	"fmt"
	"math"
	"regexp"
	"slices"
)

const (
	minCalls = 10
	// An outlier has at least minBad bad calls, which are minShare of its calls, peerFactor times the
	// share of its peers (or they have that many times its good ones), and minScore standard errors above that.
	minBad     = 5
	minShare   = 0.25
	peerFactor = 4
	minScore   = 4.5

	minRaisedAtPeers = 3 // consecutive exceptions; fewer may be normal for the peers

	maxOverdue = 10 // seconds past a call's deadline
	minPiledUp = 3  // calls without a deadline; one may be a long job, beside which clients send none
	maxSilent  = 60 // seconds after which a call without a deadline may count as hung
)

// evaluate sets the problems of a group's members.  What hits them all alike is left to [Table.Service].
func evaluate(members []Member, evidence []counts, allRaise bool) {
	mark := func(problem, verb string, bad func(counts) float64) {
		// The peers are those with ordinary shares, so that several bad members do not excuse each other.
		var all, peers share
		for _, c := range evidence {
			all = share{all.bad + bad(c), all.calls + c.attempts()}
		}
		for i, c := range evidence {
			if members[i].Calls > 0 && bad(c)*all.calls <= all.bad*c.attempts() {
				peers = share{peers.bad + bad(c), peers.calls + c.attempts()}
			}
		}
		for i, c := range evidence {
			if (share{bad(c), c.attempts()}).exceeds(peers, all) {
				members[i].Problem = problem
				members[i].Evidence = fmt.Sprintf("%.0f of the last %.0f attempts to call it %s, and %.0f of %.0f at its peers", bad(c), c.attempts(), verb, peers.bad, peers.calls)
			}
		}
	}
	mark(Slow, "took over half a second", func(c counts) float64 { return c.slow })
	quickest := math.Inf(1)
	for _, c := range evidence {
		if c.calls > 0 {
			quickest = min(quickest, c.seconds/c.calls)
		}
	}
	for i, c := range evidence {
		if c.seconds < peerFactor*quickest*c.calls { // it is just above the threshold, and its peers just below
			members[i].Problem, members[i].Evidence = "", ""
		}
	}
	mark(Failing, "were refused or answered too late", counts.unanswered)
	if !allRaise {
		mark(Failing, "failed or were refused", func(c counts) float64 { return c.errors + c.refused })
	}

	peerIsQuick := slices.ContainsFunc(members, func(m Member) bool { return m.Calls > 0 && m.Mean < 1000 && m.Total.Oldest < maxOverdue })
	for i := range members {
		switch m, c := &members[i], evidence[i]; {
		case m.Total.Blocked >= maxSilent:
			m.Problem, m.Evidence = Hung, fmt.Sprintf("one call has blocked it for %.0f s", m.Total.Blocked)
		case m.Total.Overdue >= maxOverdue:
			m.Problem, m.Evidence = Hung, fmt.Sprintf("a call still runs %.0f s after its caller's deadline", m.Total.Overdue)
		case m.Calls > 0 && c.unexcused(c.items > 0)-c.stuck >= max(minBad, c.calls): // Go methods and queues give up at the deadline
			m.Problem, m.Evidence = Hung, fmt.Sprintf("none of the last %.0f attempts to call it was answered in time", c.calls)
		case m.Total.Oldest >= maxSilent && countsOf(&m.Total).open >= minPiledUp && m.Calls == 0 && peerIsQuick:
			m.Problem, m.Evidence = Hung, fmt.Sprintf("%d calls have run for up to %.0f s, and it answers none while its peers do", m.Total.Running, m.Total.Oldest)
		}
	}
}

// unavailableError matches the text of a member's latest error.  It begins with the exception's class, which may
// be a subclass of Unavailable, and Python puts the method before that.
var unavailableError = regexp.MustCompile(`^(\S+: ){1,2}refused the call as unavailable: `)

// markUnavailable reports the members that keep refusing calls with Unavailable.  That needs no
// comparison with their peers, because the member itself says that it is broken.
func markUnavailable(members []Member, raisedInARow []float64) {
	for i := range members {
		m := &members[i]
		keepsRaising := m.Calls > 0 && raisedInARow[i] >= minCalls
		if keepsRaising && m.Problem != Hung && unavailableError.MatchString(m.Total.Error) {
			m.Problem = Failing
			m.Evidence = fmt.Sprintf("its last %.0f calls have failed, and it says that it is Unavailable", raisedInARow[i])
		}
	}
}

// allRaise reports whether the latest calls have raised at every member that gets calls.  A member with
// few calls has older evidence, so it may look healthy only thanks to calls from before the failure.
func allRaise(members []Member, raisedInARow []float64) bool {
	var total, most float64
	for i, calls := range raisedInARow {
		if calls == 0 && members[i].Calls > 0 {
			return false
		}
		total += calls
		most = max(most, calls)
	}
	return total-most >= minRaisedAtPeers
}

type share struct{ bad, calls float64 }

// exceeds reports whether s is an outlier among its peers.  That includes a two-proportion z-test,
// with the variance of the whole group.
func (s share) exceeds(peers, all share) bool {
	if s.bad < minBad || peers.calls < minCalls {
		return false
	}
	own, theirs, pooled := s.bad/s.calls, peers.bad/peers.calls, all.bad/all.calls
	deviation := math.Sqrt(pooled * (1 - pooled) * (1/s.calls + 1/peers.calls))
	isMuchWorse := own >= peerFactor*theirs || 1-theirs >= peerFactor*(1-own)
	isSignificant := own-theirs > minScore*deviation
	return own >= minShare && isMuchWorse && isSignificant
}
