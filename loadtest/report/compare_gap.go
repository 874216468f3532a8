package report

import (
	"math"
	"slices"
	"strings"
)

// compareGaps compares the longest gaps of a phase.  The phases are given by their indices.
func compareGaps(a *Report, i int, b *Report, j int) Difference {
	pa, pb := a.Phases[i], b.Phases[j]
	d := Difference{Figure: "gap", A: pa.GapMS, B: pb.GapMS, Verdict: Inconclusive}
	switch {
	case (pa.Good == 0) != (pb.Good == 0):
		d.Verdict, d.Reason = NotKnown, "there is no successful call in "+sideWithout(pa.Good > 0, pb.Good > 0)
	case !gapsDiffer(d.A, d.B):
		d.Verdict = Same
	case a.isDisturbed(i) && max(d.A, d.B) > gapFactor*max(a.undisturbedGap(), b.undisturbedGap()):
		d.Verdict = verdict(d.A, d.B, false)
	case longGapsRecur(a.spansOf(i), b.spansOf(j), math.Sqrt(d.A*d.B)):
		d.Verdict = verdict(d.A, d.B, false)
	}
	return d
}

func gapsDiffer(a, b float64) bool {
	return max(a, b) > gapFactor*min(a, b) && math.Abs(a-b) > gapMillis
}

// isDisturbed reports whether a phase has a fault, or was begun through the control object for a
// disturbance of the user's own.  A single long gap is then no coincidence.
func (r *Report) isDisturbed(phase int) bool {
	// Saved reports mark the phase after a fault only by its name.
	return phase > 0 && !strings.HasPrefix(r.Phases[phase].Name, "after ")
}

// undisturbedGap returns the longest gap in the undisturbed phases.
func (r *Report) undisturbedGap() float64 {
	longest := 0.0
	for i, p := range r.Phases {
		if !r.isDisturbed(i) {
			longest = max(longest, p.GapMS)
		}
	}
	return longest
}

// longGapsRecur reports whether one side has gaps above a limit in significantly more of its spans.  A
// single long gap shows nothing, since a rare hiccup has to fall into one of the two runs.
func longGapsRecur(a, b [][]Interval, limit float64) bool {
	count := func(spans [][]Interval) tally {
		var long tally
		for _, span := range spans {
			hasLongGap := slices.ContainsFunc(span, func(v Interval) bool { return v.GapMS > limit })
			long = long.plus(outcome(hasLongGap, 1))
		}
		return long
	}
	inA, inB := count(a), count(b)
	return min(inA.chanceOfExcess(inB), inB.chanceOfExcess(inA)) <= significance/2
}
