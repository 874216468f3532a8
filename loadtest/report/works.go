package report

import (
	"fmt"
	"math"
	"slices"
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
		Schema: r.Schema, Run: r.Run, Target: r.Target, Load: r.Load, Faults: slices.Clone(r.Faults),
		Total: Phase{From: r.Total.From, To: r.Total.To, Rate: w.Rate, Counts: w.Counts},
	}
	part.Stragglers = slices.DeleteFunc(slices.Clone(r.Stragglers), func(s Stragglers) bool { return s.Work != name })
	if len(w.Intervals) != len(r.Intervals) {
		return part // reports of earlier releases have no intervals per workload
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
	parts := make([][]Counts, len(like))
	replies := make([]int64, len(like))
	for _, v := range r.Intervals {
		parts[v.Phase] = append(parts[v.Phase], v.Counts)
		if v.From < r.Load.DurationS {
			replies[v.Phase] += v.replies()
		}
	}
	var phases []Phase
	for i, p := range like {
		counts, err := sumCounts(parts[i])
		if err != nil {
			return nil, fmt.Errorf("phase %q: %w", p.Name, err)
		}
		rate := perSecond(replies[i], math.Min(p.To, r.Load.DurationS)-p.From)
		phases = append(phases, Phase{Name: p.Name, From: p.From, To: p.To, Rate: min(rate, maxNumber), Counts: counts, FirstGoodMS: -1})
	}
	return phases, nil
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
			d.Phase += " {" + name + "}"
			found = append(found, d)
		}
	}
	return found
}
