// Package outcomes records the successes and failures of each service and consumer group, and
// detects when most of its calls or jobs fail.  A service is reported only if it used to succeed.
// Members, callers and nodes each add the outcomes that they see.
//
// The records are only in the nodes' memory.  They have the classes of errors, and never their messages.
package outcomes

import "time"

// Subject is a service, or a consumer group.
type Subject struct {
	Object       string `json:",omitempty"`
	Topic        string `json:",omitempty"`
	Subscription string `json:",omitempty"`
}

// Counts are the outcomes of calls, or of the attempts at jobs.
type Counts struct {
	Succeeded float64 `json:",omitempty"`
	Raised    float64 `json:",omitempty"` // the method has raised an exception, or the attempt has failed
	Dead      float64 `json:",omitempty"` // jobs that have become dead letters

	// Rejected calls were denied, named no method, or ended too late, according to a server or a node.
	Rejected float64 `json:",omitempty"`
	// Reported calls have failed according to their callers, other than by an exception of the method.
	Reported float64 `json:",omitempty"`
	// Unreadable is the part of Reported for which the server has counted a success.
	Unreadable float64 `json:",omitempty"`

	Timed   float64 `json:",omitempty"` // calls whose duration is known
	Seconds float64 `json:",omitempty"` // total duration of the Timed calls
}

// Failures returns a lower bound on the number of failures.  Where two counts may include the same
// failure, it takes the larger count instead of their sum.
func (c Counts) Failures() float64 { return max(c.Raised+max(c.Rejected, c.Reported), c.Dead) }

// Calls is the number of all outcomes.
func (c Counts) Calls() float64 { return c.successes() + c.Failures() }

// Mean is the mean duration of a call, or 0.
func (c Counts) Mean() time.Duration {
	return time.Duration(c.Seconds / max(c.Timed, 1) * float64(time.Second))
}

// Since returns the growth from earlier totals to c.
func (c Counts) Since(earlier Counts) Counts { return c.plus(-1, earlier) }

// Plus returns the sum.
func (c Counts) Plus(o Counts) Counts { return c.plus(1, o) }

func (c Counts) successes() float64 { return max(c.Succeeded-c.Unreadable, 0) }

func (c Counts) mostlyFails() bool { return c.Failures() > c.successes() }

func (c Counts) plus(factor float64, o Counts) Counts {
	return Counts{
		Succeeded:  c.Succeeded + factor*o.Succeeded,
		Raised:     c.Raised + factor*o.Raised,
		Dead:       c.Dead + factor*o.Dead,
		Rejected:   c.Rejected + factor*o.Rejected,
		Reported:   c.Reported + factor*o.Reported,
		Unreadable: c.Unreadable + factor*o.Unreadable,
		Timed:      c.Timed + factor*o.Timed,
		Seconds:    c.Seconds + factor*o.Seconds,
	}
}

// Update holds the outcomes that one observer has seen for a subject since its last update.
type Update struct {
	Counts
	Classes         Tally `json:",omitempty"` // error classes of the Raised and Rejected calls
	ReportedClasses Tally `json:",omitempty"`
	Callers         Tally `json:",omitempty"` // authenticated names of the callers whose calls have failed

	LateAttempts []Attempt `json:",omitempty"` // the Raised attempts with a high attempt number
}

// Merge adds another update to u.
func (u *Update) Merge(o Update) {
	u.Counts = u.Plus(o.Counts)
	u.Classes.Merge(o.Classes)
	u.ReportedClasses.Merge(o.ReportedClasses)
	u.Callers.Merge(o.Callers)
	u.addLate(o.LateAttempts...)
}
