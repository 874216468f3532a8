package report

import (
	"math"
	"regexp"
	"slices"
	"strings"
)

// compareGaps compares the longest gaps of a span.
func compareGaps(a, b comparedSpan) Difference {
	d := Difference{Figure: "gap", A: a.GapMS, B: b.GapMS, Verdict: Inconclusive}
	switch {
	case (a.Good == 0) != (b.Good == 0):
		d.Verdict, d.Reason = NotKnown, "there is no successful call in "+sideWithout(a.Good > 0, b.Good > 0)
	case !gapsDiffer(d.A, d.B):
		d.Verdict = Same
	case isDisturbed(a.Name) && max(d.A, d.B) > gapFactor*max(a.run.undisturbedGap(), b.run.undisturbedGap()):
		d.Verdict = verdict(d.A, d.B, false)
	case longGapsRecur(a.parts(), b.parts(), math.Sqrt(d.A*d.B)):
		d.Verdict = verdict(d.A, d.B, false)
	}
	return d
}

func gapsDiffer(a, b float64) bool {
	return max(a, b) > gapFactor*min(a, b) && math.Abs(a-b) > gapMillis
}

// isDisturbed reports whether a phase has a fault, or was begun through the control object for a
// disturbance of the user's own.  A single long gap is then no coincidence.
func isDisturbed(name string) bool {
	// Saved reports tell the phases apart only by their names.
	name = stepOfLoad.ReplaceAllString(name, "")
	isPlain := name == "" || name == "run" || name == "before"
	return !isPlain && !strings.HasPrefix(name, after)
}

// stepOfLoad matches the beginning of a name such as "2: 50/s, before".
var stepOfLoad = regexp.MustCompile(`^\d+: [^,]+/s(, |$)`)

// undisturbedGap returns the longest gap in the undisturbed phases.  It leaves out a gap that may have begun
// during a disturbance.
func (r *Report) undisturbedGap() float64 {
	longest := 0.0
	disturbedUntil := math.Inf(-1)
	for i, p := range r.Phases {
		if isDisturbed(p.Name) {
			disturbedUntil = p.To
			continue
		}
		if i == 0 {
			longest = p.GapMS
			continue
		}
		for _, v := range r.spanOf(i).intervals {
			if !v.mayHaveGapAt(disturbedUntil) {
				longest = max(longest, v.GapMS)
			}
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
