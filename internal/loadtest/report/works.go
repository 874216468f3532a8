package report

import (
	"fmt"
	"slices"
	"strings"
)

// ofWork returns the run as if it had only the workload with this name.  The result is for evaluating and
// comparing, and has no gaps, which are measured over all workloads together.  It is nil if the report
// cannot tell the workload from the others.
func (r *Report) ofWork(name string) *Report {
	i := slices.IndexFunc(r.Works, func(w Work) bool { return w.Name == name })
	switch {
	case i < 0:
		return nil
	case len(r.Works) == 1:
		return r
	}
	w := r.Works[i]
	part := &Report{
		Schema: r.Schema, Run: r.Run, Target: r.Target, Load: r.Load, CutShort: r.CutShort, Faults: slices.Clone(r.Faults),
		Total: Phase{From: r.Total.From, To: r.Total.To, Rate: w.Rate, Counts: w.Counts},
	}
	part.Stragglers = stragglersOfWork(r.Stragglers, name)
	for j, f := range r.Faults {
		part.Faults[j].Stragglers = stragglersOfWork(f.Stragglers, name)
	}
	if len(w.Intervals) != len(r.Intervals) {
		return part // Stored data: reports of earlier releases have no intervals per workload
	}
	for j, v := range w.Intervals {
		v.Phase, v.GapMS = r.Intervals[j].Phase, 0
		part.Intervals = append(part.Intervals, v)
	}
	part.Phases, _ = part.addUpPhases(r.Phases) // a damaged histogram leaves no phases
	return part
}

// addUpPhases returns phases with the names and times of the given ones, and the calls of r's intervals.
func (r *Report) addUpPhases(like []Phase) ([]Phase, error) {
	intervals := make([][]Interval, len(like))
	for _, v := range r.Intervals {
		intervals[v.Phase] = append(intervals[v.Phase], v)
	}
	var phases []Phase
	for i, p := range like {
		sum, err := r.addUp(p, intervals[i])
		if err != nil {
			return nil, err
		}
		phases = append(phases, sum)
	}
	return phases, nil
}

// addUp returns a phase with the name and times of the given one, and the calls of the intervals.
func (r *Report) addUp(like Phase, intervals []Interval) (Phase, error) {
	var parts []Counts
	for _, v := range intervals {
		parts = append(parts, v.Counts)
	}
	counts, err := sumCounts(parts)
	if err != nil {
		return Phase{}, fmt.Errorf("phase %q: %w", like.Name, err)
	}
	rate, hadFullLoad := rateWithin(intervals, r.Load.From, r.Load.end())
	if !hadFullLoad {
		rate, _ = rateWithin(intervals, 0, r.Load.DurationS)
	}
	return Phase{Name: like.Name, From: like.From, To: like.To, Rate: rate, Counts: counts, FirstGoodMS: -1}, nil
}

// rateWithin returns the throughput of those intervals that lie between two times, and whether there are any.
func rateWithin(intervals []Interval, from, to float64) (rate float64, found bool) {
	var replies int64
	var length float64
	for _, v := range intervals {
		if from <= v.middle() && v.From < to {
			replies += v.replies()
			length += min(v.To, to) - v.From
		}
	}
	return min(perSecond(replies, length), maxNumber), length > 0
}

// compareScripts returns the differences that only scripts have.  For single tasks it keeps only
// the figures that differ, since a rare task has too few runs to show that it is the same.
func compareScripts(a, b []*Report) []Difference {
	if slices.ContainsFunc(slices.Concat(a, b), func(r *Report) bool { return r.Script == nil }) {
		return nil
	}
	var found []Difference
	if len(a[0].Works) > 1 {
		for _, w := range a[0].Works {
			found = append(found, compareTask(w.Name, a, b)...)
		}
	}
	for _, figure := range []struct {
		name  string
		count func(*Script) int64
	}{{"wrong-answers", (*Script).wrongCount}, {"failed-checks", (*Script).failedChecks}} {
		worst := func(runs []*Report) float64 {
			return float64(slices.Max(collect(runs, func(r *Report) int64 { return figure.count(r.Script) })))
		}
		found = append(found, Difference{Figure: figure.name, A: worst(a), B: worst(b), Verdict: verdict(worst(a), worst(b), false)})
	}
	return found
}

func compareTask(name string, a, b []*Report) []Difference {
	ofTask := func(r *Report) *Report { return r.ofWork(name) }
	partsA, partsB := collect(a, ofTask), collect(b, ofTask)
	if slices.Contains(partsA, nil) || slices.Contains(partsB, nil) {
		return nil
	}
	all, _ := CompareRuns(partsA, partsB) // the full reports have already passed the same checks
	var found []Difference
	for _, d := range all {
		_, isLatency := quantileFigures[d.Figure]
		differs := d.Verdict == Worse || d.Verdict == Better
		if differs && (isLatency || d.Figure == "errors") {
			d.Phase = strings.TrimSpace(d.Phase + " {" + name + "}")
			found = append(found, d)
		}
	}
	return found
}
