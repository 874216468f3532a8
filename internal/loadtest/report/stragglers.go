package report

import (
	"fmt"
	"math"
	"slices"
)

// Stragglers are the calls of one workload that were due before a phase ended, and ended after it.  The
// phase itself does not count them.  A call that outlasts several phases is a straggler of each.
type Stragglers struct {
	Phase int    `json:"phase"` // index into Report.Phases
	Work  string `json:"work"`  // name of the workload or task
	Counts
}

// stragglersOf returns the calls that outlasted the phase with this index.
func (r *Report) stragglersOf(phase int) []Stragglers {
	return slices.DeleteFunc(slices.Clone(r.Stragglers), func(s Stragglers) bool { return s.Phase != phase })
}

func stragglersOfWork(all []Stragglers, work string) []Stragglers {
	return slices.DeleteFunc(slices.Clone(all), func(s Stragglers) bool { return s.Work != work })
}

// withStragglers returns the phase with these calls added to its own.
func (p Phase) withStragglers(stragglers []Stragglers) (Phase, error) {
	if len(stragglers) == 0 {
		return p, nil
	}
	parts := []Counts{p.Counts}
	for _, s := range stragglers {
		parts = append(parts, s.Counts)
	}
	counts, err := sumCounts(parts)
	if err != nil {
		return p, fmt.Errorf("phase %q: %w", p.Name, err)
	}
	p.Counts = counts
	return p, nil
}

// withOpenGaps returns the phase with the gaps that were open at its end, and the replies that closed them.
func (r *Report) withOpenGaps(p Phase) Phase {
	open := r.gapOpenAt(p.To)
	p.GapMS = max(p.GapMS, open)
	if open > 0 {
		for _, v := range r.intervalsEnding(p.To, math.Inf(1)) {
			p.Good += v.Good
		}
	}
	return p
}

// gapOpenAt returns the length in milliseconds of the longest gap that was open at the end of a span.
func (r *Report) gapOpenAt(end float64) float64 {
	for _, v := range r.Intervals {
		if v.To == end && v.OpenGapMS != nil {
			return *v.OpenGapMS
		}
	}
	// The report knows only in which interval a gap has ended, so each counts that may have been open.
	longest := 0.0
	for _, v := range r.intervalsEnding(end, math.Inf(1)) {
		if v.mayHaveGapAt(end) {
			longest = max(longest, v.GapMS)
		}
	}
	return longest
}

// mayHaveGapAt reports whether the interval's longest gap may have been open at an earlier time.
func (v Interval) mayHaveGapAt(at float64) bool { return v.From-v.GapMS/1e3 < at }
