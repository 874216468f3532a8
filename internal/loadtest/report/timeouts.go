package report

import (
	"regexp"
	"slices"
	"time"
)

// timeoutText matches the kind or the message of an error that means a timeout.  The exceptions of a script's
// libraries have no common base, but names such as ReadTimeout.
var timeoutText = regexp.MustCompile(`(?i)timed ?out|timeout|deadline ?exceeded|: cut off$|: hung$`)

// vagueKind matches the exceptions of the Python package that only their messages tell from a timeout.
var vagueKind = regexp.MustCompile(`OutcomeUnknown|NotExecuted`)

// minWait is the least that a call must have waited to count as timed out by the name of its error.  A service
// may raise a TimeoutError at once, which must not improve its latency.
const minWait = 10 * time.Millisecond

// HasTimedOut reports whether a call counts in the latency that took some time, and then failed with this kind
// of error.  timeout is that of the run.
func HasTimedOut(kind string, took, timeout time.Duration) bool {
	return took >= timeout || (took >= minWait && timeoutText.MatchString(kind))
}

// omitsTimeouts reports whether calls have timed out that the latencies leave out.
//
// Stored data: those of releases up to 0.10 do.
func (r *Report) omitsTimeouts() bool {
	if r.Load.TimeoutS > 0 {
		return false
	}
	hasVagueKind := false
	for kind, n := range r.Total.Errors {
		hasVagueKind = hasVagueKind || (n > 0 && vagueKind.MatchString(kind))
		if n > 0 && timeoutText.MatchString(kind) {
			return true
		}
	}
	return hasVagueKind && slices.ContainsFunc(r.Messages, func(m Message) bool { return timeoutText.MatchString(m.Text) })
}
