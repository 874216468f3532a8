package report

import "slices"

// withFailedRuns completes the comparison of runs that may have failed.  A run that was cut short can show
// that a figure is worse, but lacks the evidence that one is not.
func withFailedRuns(found []Difference, a, b []*Report) []Difference {
	isCutShort := func(r *Report) bool { return r.CutShort }
	isWholeA, isWholeB := !slices.ContainsFunc(a, isCutShort), !slices.ContainsFunc(b, isCutShort)
	for i, d := range found {
		isPass := d.Verdict == Same || d.Verdict == Better
		if isPass && !(isWholeA && isWholeB) {
			found[i].Verdict, found[i].Reason = NotKnown, "a run was cut short in "+sideWithout(isWholeA, isWholeB)
		}
	}

	failed := Difference{Figure: "failed-runs", A: countFailed(a), B: countFailed(b)}
	switch {
	case isWholeA && !isWholeB, failed.A == 0 && failed.B > 0:
		failed.Verdict = Worse
	case failed.A > 0 && failed.B == 0:
		failed.Verdict = Better
	default:
		return found
	}
	return append(found, failed)
}

// countFailed counts the runs that have failed by a problem of their own, or by a spike.  The other causes, such as
// the SLO, follow from the figures, whose comparison allows for noise.
func countFailed(runs []*Report) (failed float64) {
	for _, r := range runs {
		if causes := r.causesOfFailure(); r.CutShort || slices.Contains(causes, byProblem) || slices.Contains(causes, bySpike) {
			failed++
		}
	}
	return failed
}
