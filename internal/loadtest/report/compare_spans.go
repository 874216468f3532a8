package report

import (
	"cmp"
	"slices"
)

// maxParts is the number of parts into which a span is cut to see how much it varies over time.
const maxParts = 20

// spanKey identifies a span across runs.
type spanKey struct {
	name       string
	occurrence int // distinguishes spans with the same name
}

// comparedSpan is a span with all that a condition on it would cover: its counts include the stragglers,
// and the gap that was open at its end.
type comparedSpan struct {
	span
	key spanKey
	run *comparedRun
}

// comparedRun is a report with its spans, in the order of their starts.
type comparedRun struct {
	*Report
	spans []comparedSpan
}

func newComparedRun(r *Report) (*comparedRun, error) {
	spans, err := r.namedSpans()
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(spans, func(a, b span) int { return cmp.Compare(a.From, b.From) })
	run := &comparedRun{Report: r}
	seen := map[string]int{}
	for _, s := range spans {
		if s.Phase, err = s.withStragglers(s.stragglers); err != nil {
			return nil, err
		}
		if s.is(during) {
			s.GapMS = max(s.GapMS, r.gapOpenAt(s.To))
		}
		seen[s.Name]++
		run.spans = append(run.spans, comparedSpan{s, spanKey{s.Name, seen[s.Name]}, run})
	}
	return run, nil
}

// dropRepeatedSpans keeps one name for a time that has several in every run.  The time after overlapping
// faults is a span of each, and would count as several differences.
func dropRepeatedSpans(runs []*comparedRun) {
	repeats := func(key, first spanKey) bool {
		return !slices.ContainsFunc(runs, func(r *comparedRun) bool {
			s, isPresent := r.find(key)
			other, hasFirst := r.find(first)
			return isPresent && !(hasFirst && s.From == other.From && s.To == other.To)
		})
	}
	repeated := map[spanKey]bool{}
	for _, r := range runs {
		for _, s := range r.spans {
			// The names decide which span stays, since the order of simultaneous faults varies.
			repeated[s.key] = slices.ContainsFunc(r.spans, func(first comparedSpan) bool {
				return first.From == s.From && first.Name < s.Name && repeats(s.key, first.key)
			})
		}
	}
	for _, r := range runs {
		r.spans = slices.DeleteFunc(r.spans, func(s comparedSpan) bool { return repeated[s.key] })
	}
}

// find returns the span that matches one of another run.
func (r *comparedRun) find(key spanKey) (s comparedSpan, found bool) {
	i := slices.IndexFunc(r.spans, func(s comparedSpan) bool { return s.key == key })
	if i < 0 {
		return comparedSpan{}, false
	}
	return r.spans[i], true
}

// parts cuts the intervals of a span into at most maxParts successive parts.
func (s span) parts() [][]Interval {
	n := len(s.intervals)
	parts := make([][]Interval, min(n, maxParts))
	for i := range parts {
		parts[i] = s.intervals[i*n/len(parts) : (i+1)*n/len(parts)]
	}
	return parts
}

// partsWithStragglers adds the stragglers to the last part, so that the parts have all latencies of the span.
func (s span) partsWithStragglers() [][]Interval {
	parts := s.parts()
	if len(parts) == 0 {
		return nil
	}
	last := &parts[len(parts)-1]
	*last = slices.Clone(*last)
	for _, late := range s.stragglers {
		*last = append(*last, Interval{Counts: late.Counts})
	}
	return parts
}

// compareUnmatchedErrors compares the errors of the whole runs if a call has failed outside of the spans whose
// errors are among the differences.
func compareUnmatchedErrors(found []Difference, a, b []*comparedRun) []Difference {
	compared := map[string]int{}
	for _, d := range found {
		if d.Figure == "errors" && d.Verdict != OnlyOne && d.Verdict != NotKnown {
			compared[d.Phase]++
		}
	}
	hasUnmatchedErrors := func(r *comparedRun) bool {
		isUnmatched := func(s comparedSpan) bool { return s.Failed() > 0 && s.key.occurrence > compared[s.Name] }
		isInNoSpan := func(p Phase) bool { return p.Failed() > 0 && r.followsLoad(p) }
		return slices.ContainsFunc(r.spans, isUnmatched) || slices.ContainsFunc(r.Phases, isInNoSpan)
	}
	if !slices.ContainsFunc(slices.Concat(a, b), hasUnmatchedErrors) {
		return nil
	}
	total := func(r *comparedRun) Counts { return r.Total.Counts }
	return []Difference{compareErrors(pooled(a, total), pooled(b, total))}
}

// pooled adds up the successful and the failed calls in a part of each run.
func pooled(runs []*comparedRun, part func(*comparedRun) Counts) Counts {
	sum := Counts{Errors: map[string]int64{}}
	for _, r := range runs {
		counts := part(r)
		sum.Good += counts.Good
		sum.Errors["all"] += counts.Failed()
	}
	return sum
}
