package report

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
)

// wrongAnswer is the kind of error of a task whose assert has failed.  No condition can tolerate it.
const wrongAnswer = "wrong answer"

// describeUncoveredErrors says where calls failed that overlapped no fault or spike, and that no condition
// on errors covers.  It is empty if there are none.
func (r *Report) describeUncoveredErrors(slo SLO) string {
	if r.Total.Failed() == 0 {
		return ""
	}
	var works []string
	first := len(r.Intervals)
	failed := Counts{Errors: map[string]int64{}}
	for _, w := range r.worksWithIntervals() {
		for i, v := range r.uncoveredIntervals(w, slo) {
			for kind, n := range v.Errors {
				if n == 0 || (r.Script != nil && kind == wrongAnswer) {
					continue
				}
				failed.Errors[kind] += n
				works, first = append(works, w.Name), min(first, i)
			}
		}
	}
	if len(works) == 0 {
		return ""
	}

	text := fmt.Sprintf("their most frequent error is %q", errorKinds(failed)[0])
	if len(r.Works) > 1 && works[0] != "" {
		text += ", they belong to " + strings.Join(slices.Compact(works), " and ")
	}
	if len(r.Phases) > 1 {
		text += fmt.Sprintf(", and the first failed in the phase %q", r.Phases[r.Intervals[first].Phase].Name)
	}
	text += fmt.Sprintf(". In all, %s of %s calls failed: to tolerate some, give a limit such as --slo 'errors<1%%'",
		formatInt(r.Total.Failed()), formatInt(r.Total.ended()))
	return text
}

// worksWithIntervals returns the workloads, each with its part of every interval.
func (r *Report) worksWithIntervals() []Work {
	switch {
	case r.isMixWithIntervals():
		return r.Works
	case len(r.Works) == 1:
		return []Work{{Name: r.Works[0].Name, Intervals: r.Intervals}}
	}
	return []Work{{Intervals: r.Intervals}}
}

// uncoveredIntervals yields the intervals of a workload that no condition on errors covers, unless all their
// failed calls overlapped a fault or a spike.
func (r *Report) uncoveredIntervals(w Work, slo SLO) iter.Seq2[int, Interval] {
	covered := slo.timesWithErrorLimit(r, w.Name)
	return func(yield func(int, Interval) bool) {
		for i, v := range w.Intervals {
			contains := func(p Phase) bool { return p.From <= v.middle() && v.middle() <= p.To }
			if v.Failed() == 0 || slices.ContainsFunc(covered, contains) || r.overlapsFault(v.LastFailedDue, r.Intervals[i].Phase) {
				continue
			}
			if !yield(i, v) {
				return
			}
		}
	}
}

// timesWithErrorLimit returns the times in which a condition limits the errors of a workload.
func (s SLO) timesWithErrorLimit(r *Report, work string) []Phase {
	var times []Phase
	for _, c := range s {
		switch {
		case c.figure.name != "errors", c.work != "" && c.work != work:
		case c.all:
			return []Phase{{To: math.Inf(1)}}
		default:
			phases, _ := c.phasesOf(r) // with an error the condition is missed, and covers nothing
			times = append(times, phases...)
		}
	}
	return times
}

// overlapsFault reports whether a call overlapped a fault or a spike, given when it was due and in which phase it ended.
func (r *Report) overlapsFault(due float64, endedIn int) bool {
	for i, p := range slices.Backward(r.Phases[:endedIn+1]) {
		if hasPartWithPrefix(p.Name, during) {
			return i == endedIn || due < p.To
		}
	}
	return false
}
