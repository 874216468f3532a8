package script

import (
	"cmp"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// Outcome is how a task ended.
type Outcome string

// The outcomes of a task.
const (
	OK          Outcome = "ok"
	Expected    Outcome = "expected"     // it raised an exception that the script has declared
	Wrong       Outcome = "wrong"        // one of its asserts failed
	Raised      Outcome = "raised"       // any exception that has no outcome of its own
	NotExecuted Outcome = "not executed" // its last call did not run
	Unknown     Outcome = "unknown"      // its last call may have run, or it was cut off
)

// Result is the end of a task, of one half of a check, or of the import.
type Result struct {
	Outcome Outcome `json:"outcome"`
	Class   string  `json:"class"` // the exception's class
	Text    string  `json:"text"`
	Cause   string  `json:"cause"` // the error code of a call, if it has one
	// File, Line and Code are the innermost line of the user's files in the traceback, if there is one.
	File string `json:"file"` // relative to the folder of the script
	Line int    `json:"line"`
	Code string `json:"code"`
}

// Err returns nil if the task got a right answer, and otherwise the result as an error.
func (r Result) Err() error {
	if r.Outcome == OK || r.Outcome == Expected {
		return nil
	}
	return &Error{r}
}

// Kind sorts a result that is an error into one of a few kinds.  It is empty for any other.
func (r Result) Kind() string {
	switch r.Outcome {
	case OK, Expected:
		return ""
	case Wrong:
		return "wrong answer"
	case Raised:
		return "raised " + r.Class
	}
	return r.callOutcome().String() + ": " + cmp.Or(r.Cause, "failed")
}

func (r Result) callOutcome() core.CallOutcome {
	switch r.Outcome {
	case NotExecuted:
		return core.CallNotExecuted
	case Unknown:
		return core.CallUnknown
	}
	return core.CallException
}

// Error is a [Result] that is an error.
type Error struct{ Result }

// Error implements error.
func (e *Error) Error() string {
	text := e.Class
	if e.Text != "" {
		text += ": " + e.Text
	}
	if e.File == "" {
		return text
	}
	return fmt.Sprintf("%s (%s:%d: %s)", text, e.File, e.Line, e.Code)
}

// CallOutcome is for [core.OutcomeOf].
func (e *Error) CallOutcome() core.CallOutcome { return e.callOutcome() }

// Counts are the outcomes of all runs of a task, as a check gets them.
type Counts struct {
	OK       int64 `json:"ok"`
	Expected int64 `json:"expected"`
	Unknown  int64 `json:"unknown"` // all errors except NotExecuted
	Failed   int64 `json:"failed"`  // not executed
}

func (c *Counts) add(o Outcome) {
	switch o {
	case OK:
		c.OK++
	case Expected:
		c.Expected++
	case NotExecuted:
		c.Failed++
	default:
		c.Unknown++
	}
}
