package admission

import "time"

// This file has the rule that decides how long a call may wait.  The Python package has the same
// rule, and both are tested against testdata/rule.json.

// A part of each call's time is reserved for its reply or refusal to reach the caller.
const (
	marginDivisor = 10
	maxMargin     = 500 * time.Millisecond
)

// longestWait returns how long after its arrival a call may still start.  budget is the time from
// its arrival to its deadline, and needs is the time from its start to its reply.  That estimate may
// be wrong, so the result is never less than the margin.
func longestWait(budget, needs time.Duration) time.Duration {
	margin := min(budget/marginDivisor, maxMargin)
	return max(margin, budget-margin-needs)
}

// needs returns how much of its budget a call must have left when it starts.
//
// In an overloaded queue every call starts at the last moment.  With the mean, about half of them
// would then end too late, and waste their turns.  So the longest service time applies, but only
// up to halfway between the mean and the budget, so that one outlier cannot forbid all waiting.
func (e estimate) needs(budget time.Duration, overloaded bool) time.Duration {
	if !overloaded {
		return e.mean
	}
	cautious := min(e.longest, (e.mean+budget)/2)
	return max(e.mean, cautious)
}
