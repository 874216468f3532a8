package report

import "slices"

// The values of [Report.FailedBy].
const (
	bySLO     = "slo"     // a condition is missed
	byRate    = "rate"    // the offered rate was not sustained
	byProblem = "problem" // any other problem that fails a run
	byUnknown = "unknown" // a stored report has missed its SLO, and does not say whether its problems fail it too
)

// Conclude evaluates the SLO, and records whether the run has failed, and why.  missedRate says that the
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
