package report

import (
	"slices"
	"strings"
)

// The values of [Report.FailedBy].
const (
	bySLO     = "slo"     // a condition is missed
	byErrors  = "errors"  // calls failed that neither a condition nor a fault accounts for
	bySpike   = "spike"   // the service has not recovered from a spike
	byRate    = "rate"    // the offered rate was not sustained
	byProblem = "problem" // any other problem that fails a run
	byUnknown = "unknown" // a stored report has missed its SLO, and does not say whether its problems fail it too
)

// A rule is a demand that holds for every run, whatever its SLO says.
type rule struct {
	cause string
	// summary is the outcome of a run that breaks the rule, and the beginning of the problem that explains it.
	summary string
	// breach returns the rest of that problem, or "" if the run keeps the rule.
	breach func(*Report, SLO) string
}

var rules = []rule{
	{byErrors, "calls failed that no condition on errors covers", (*Report).describeUncoveredErrors},
	{bySpike, "the service did not show that it recovers from a spike", (*Report).describeUnrecoveredSpike},
}

// isBreach reports whether a problem is about one of the rules.
func isBreach(problem string) bool {
	return slices.ContainsFunc(rules, func(rule rule) bool { return strings.HasPrefix(problem, rule.summary+": ") })
}

// followsFromCalls reports whether conclude derives a cause from the calls, so that a merge must not inherit it.
func followsFromCalls(cause string) bool {
	return cause == bySLO || slices.ContainsFunc(rules, func(rule rule) bool { return rule.cause == cause })
}

// brokenRules returns the summaries of the rules that the run has broken.
func (r *Report) brokenRules() []string {
	var summaries []string
	for _, rule := range rules {
		if slices.Contains(r.FailedBy, rule.cause) {
			summaries = append(summaries, rule.summary)
		}
	}
	return summaries
}

// Conclude evaluates the SLO and the rules, and records whether the run has failed, and why.  missedRate says that the
// offered rate was not sustained, and isSpoiled that another problem fails the run.
func (r *Report) Conclude(slo SLO, missedRate, isSpoiled bool) {
	var causes []string
	if missedRate {
		causes = append(causes, byRate)
	}
	if isSpoiled {
		causes = append(causes, byProblem)
	}
	r.conclude(slo, causes)
	for i, c := range slo {
		r.Warnings = append(r.Warnings, c.doubts(r, r.SLO[i].OK)...)
	}
}

func (r *Report) conclude(slo SLO, causes []string) {
	r.SLO = slo.Judge(r)
	if r.hasMissedSLO() {
		causes = append(causes, bySLO)
	}
	for _, rule := range rules {
		if detail := rule.breach(r, slo); detail != "" {
			causes = append(causes, rule.cause)
			r.Problems = append(r.Problems, rule.summary+": "+detail)
		}
	}
	slices.Sort(causes)
	r.FailedBy = slices.Compact(causes)
	r.OK = len(causes) == 0
}

func (r *Report) hasMissedSLO() bool {
	return slices.ContainsFunc(r.SLO, func(c Check) bool { return !c.OK })
}

// causesOfFailure returns why the run has failed.
//
// Stored data: reports of releases up to 0.8 do not record that, so it returns what their other fields
// show.
func (r *Report) causesOfFailure() []string {
	if r.OK || len(r.FailedBy) > 0 {
		return r.FailedBy
	}
	if !r.hasMissedSLO() {
		if r.Generator.Kept {
			return []string{byProblem}
		}
		return []string{byRate}
	}
	problems := len(r.Problems)
	if r.Generator.Waited > 0 {
		problems-- // the problem about waiting calls only explains the miss
	}
	if problems > 0 {
		return []string{bySLO, byUnknown}
	}
	return []string{bySLO}
}
