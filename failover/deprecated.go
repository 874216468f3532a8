package failover

// This file keeps the released names that have moved to package core.

import "github.com/pyro-cluster/pyro-cluster/core"

// Deprecated: Use [core.CallOutcome].
type Outcome = core.CallOutcome

const (
	// Deprecated: Use [core.CallUnknown].
	Unknown = core.CallUnknown
	// Deprecated: Use [core.CallNotExecuted].
	NotExecuted = core.CallNotExecuted
	// Deprecated: Use [core.CallException], and [core.CallOK] for a call without an error.
	Executed = core.CallException
)

// OutcomeOf is [core.OutcomeOf], except that a call without an error counts as [Executed].
//
// Deprecated: Use [core.OutcomeOf].
func OutcomeOf(err error) core.CallOutcome {
	if err == nil {
		return Executed
	}
	return core.OutcomeOf(err)
}
