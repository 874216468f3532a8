// Package memberstats has the statistics that the members of groups send to the nodes: how a Go
// server measures them, and how a node keeps and compares them.  They never enter the Raft log.
//
// The figures have blind spots.  A Python server counts a stream when it ends, but a Go server counts
// it when it opens, and so misses its later errors.  The time that an iterator takes for an item is not
// measured.  A stock client sends all its calls to one member, which can then look worse than its peers.
package memberstats

import (
	"cmp"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
)

const (
	// Interval is the time between two reports of a member.
	Interval = 2 * time.Second
	// idleInterval replaces it for a member that has had no news for maxIdle.  Two of them are
	// shorter than staleAfter, so one report may get lost between the nodes.
	idleInterval = 4 * Interval

	slowCall = 500 * time.Millisecond // the Python package has the same
	// timedOut is the share of its deadline after which a canceled call has timed out.  The caller's
	// deadline is a little earlier than the server's.
	timedOut = 0.9
	maxError = 200 // characters
)

// Report is what a member says about itself.  The counts are those since its start.
type Report struct {
	Uptime  float64 `pyro:"uptime" json:"uptime_seconds"`
	Calls   uint64  `pyro:"calls" json:"calls"` // ended calls, whatever their outcome
	Errors  uint64  `pyro:"errors" json:"errors"`
	Refused uint64  `pyro:"refused" json:"refused"` // not executed
	Late    uint64  `pyro:"late" json:"late"`       // ended after their deadlines, or their callers timed out
	Slow    uint64  `pyro:"slow" json:"slow"`       // took over half a second
	Seconds float64 `pyro:"seconds" json:"seconds"` // the total duration of the ended calls

	// Items counts what the streams of a Python server have delivered.  Their calls count only when they end.
	Items uint64 `pyro:"items" json:"items,omitzero"`

	Running uint64  `pyro:"running" json:"running"`
	Oldest  float64 `pyro:"oldest" json:"oldest_call_seconds"` // the age of the oldest running call
	Overdue float64 `pyro:"overdue" json:"overdue_seconds"`    // the furthest that a running call is past its deadline
	Blocked float64 `pyro:"blocked" json:"blocked_seconds"`    // the age of a call that blocks all others

	RunningInTime uint64 `pyro:"running_in_time" json:"running_in_time"` // running calls whose deadlines are ahead
	RunningLate   uint64 `pyro:"running_late" json:"running_late"`       // running calls whose deadlines have passed

	Error    string  `pyro:"error" json:"latest_error"`
	ErrorAge float64 `pyro:"error_age" json:"latest_error_age_seconds"`

	Replica Replica `pyro:"replica" json:"replica,omitzero"` // zero unless the member is a replica of a Go object
}

// Message is a report as it travels to a node, with the classes of the errors since the last one.
type Message struct {
	Report
	Raised outcomes.Tally `pyro:"raised"`
	// Rejected has the calls that never reached a method, such as those that the ACL has denied.  They say
	// nothing about the member, so the report leaves them out.
	Rejected outcomes.Tally `pyro:"rejected"`
}

// Update returns what the message adds to the record of its service, beyond the [Growth] of its report.
func (m *Message) Update() (u outcomes.Update, err error) {
	if err := cmp.Or(m.Raised.Check(), m.Rejected.Check()); err != nil {
		return u, err
	}
	u.Classes.Merge(m.Raised)
	u.Classes.Merge(m.Rejected)
	u.Rejected = m.Rejected.Sum()
	return u, nil
}

// The problems of a member.
const (
	Failing = "failing"
	Hung    = "hung"
	Slow    = "slow"
)

// Member is what a node knows about a member.  The rates and the mean cover about half a minute.
type Member struct {
	Group string `pyro:"group" json:"group"`
	URI   string `pyro:"uri" json:"uri"`
	Total Report `pyro:"total" json:"total"`

	Calls   float64 `pyro:"calls" json:"calls_per_second"`
	Errors  float64 `pyro:"errors" json:"errors_per_second"`
	Refused float64 `pyro:"refused" json:"refused_per_second"`
	Mean    float64 `pyro:"mean" json:"mean_ms"`

	Problem  string `pyro:"problem" json:"problem"`   // Failing, Hung, Slow, or empty
	Evidence string `pyro:"evidence" json:"evidence"` // describes the problem, without the text of errors
}

// clip bounds the text of an error, and makes it valid UTF-8.
func clip(text string) string {
	runes := []rune(text[:min(len(text), 4*maxError)])
	return string(runes[:min(len(runes), maxError)])
}
