package report

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// CompareRuns compares two sets of runs of the same load.  With one run on each side it is [Compare].
//
// Otherwise each run contributes one value for each figure of each phase, and for the slowest
// recovery and the delivery latency.  A [Difference] has each side's median, and as its spread the
// range.  The tests use logarithms, because the noise of a latency grows with its size.
//
//   - B differs if the medians are over 2 % apart, and either Student's t-test says so at the 1 % level,
//     or a factor of 2 separates all runs of B from all of A.
//   - B is the same if the 90 % confidence interval of the ratio lies within 10 % for rate and p50, a
//     factor of 2 for gap, and 25 % for the others (two one-sided tests, TOST).
//   - Otherwise the verdict is [Inconclusive].
//
// A few slow calls can decide the p99 or the gap of each run, so runs may agree by chance.  A difference
// in p50, p99 or an undisturbed gap must therefore also be significant in the pooled calls of each side,
// and a percentile needs as many of them as in [Compare].
//
// Errors are compared as by [Compare], with the calls of each side's runs pooled.  For twice, lost and
// phantom the worst run of each side counts, without tolerance.
func CompareRuns(a, b []*Report) ([]Difference, error) {
	switch {
	case len(a) == 0 || len(b) == 0:
		return nil, errors.New("report: compare: each side needs a run")
	case len(a) == 1 && len(b) == 1:
		return Compare(a[0], b[0])
	}
	var sides [2][]*comparedRun
	for side, runs := range [][]*Report{a, b} {
		for i, r := range runs {
			name := fmt.Sprintf("run %d of %c", i+1, 'A'+side)
			if err := sameKind(a[0], r, "run 1 of A", name); err != nil {
				return nil, fmt.Errorf("report: compare: %w", err)
			}
			if first, own := runs[0].Load.clients(), r.Load.clients(); own != first {
				return nil, fmt.Errorf("report: compare: %s has the clients %s, and run 1 %s: only the sides may differ in them", name, own, first)
			}
			if slices.ContainsFunc(runs[:i], func(o *Report) bool { return r.Run != "" && o.Run == r.Run }) {
				return nil, fmt.Errorf("report: compare: %s is given twice, which would hide the spread", name)
			}
			run, err := newComparedRun(r)
			if err != nil {
				return nil, fmt.Errorf("report: compare: %s: %w", name, err)
			}
			sides[side] = append(sides[side], run)
		}
	}
	if err := checkCallers(slices.Concat(a, b)); err != nil {
		return nil, fmt.Errorf("report: compare: %w", err)
	}
	dropRepeatedSpans(slices.Concat(sides[:]...))

	var order []metric
	values := map[metric]*[2][]float64{} // index 0 is side A, and 1 is side B
	for side, runs := range sides {
		for _, run := range runs {
			run.eachMetric(func(m metric, v float64) {
				if values[m] == nil {
					order = append(order, m)
					values[m] = new([2][]float64)
				}
				values[m][side] = append(values[m][side], v)
			})
		}
	}
	var found []Difference
	for _, m := range order {
		d := m.compare(values[m][0], values[m][1])
		if m.figure == "errors" && d.Verdict != OnlyOne {
			sum := compareErrors(pooled(sides[0], m.counts), pooled(sides[1], m.counts))
			d.A, d.B, d.Verdict, d.Reason = sum.A, sum.B, sum.Verdict, sum.Reason
		}
		found = append(found, m.confirmed(d, sides[0], sides[1]))
	}
	found = append(found, compareUnmatchedErrors(found, sides[0], sides[1])...)
	return withWholeRuns(found, a, b), nil
}

// metric identifies a value across runs.
type metric struct {
	span       spanKey // empty for a figure of the whole run
	figure     string
	resolution float64 // largest difference that never counts, in the figure's unit
}

func (r *comparedRun) eachMetric(visit func(metric, float64)) {
	for _, p := range r.spans {
		if r.isSliver(p.Phase) {
			continue
		}
		of := func(figure string, resolution float64) metric {
			return metric{p.key, figure, resolution}
		}
		visit(of("rate", 0.1), p.Rate)
		if p.Good > 0 || p.Latency.Count > 0 { // the latter if all calls have timed out
			visit(of("p50", 1), p.Latency.P50)
			visit(of("p99", 1), p.Latency.P99)
		}
		if p.ended() > 0 {
			visit(of("errors", 1e-5), float64(p.Failed())/float64(p.ended()))
			visit(of("gap", gapMillis), p.GapMS)
		}
	}
	if len(r.Faults) > 0 && r.Faults[0].RecoveryMS != nil {
		us, unknown := r.slowestRecovery()
		if unknown != "" {
			us = r.Total.To * 1e6 // longer than any recovery within the run
		}
		visit(metric{figure: figureRecovery, resolution: gapMillis}, us/1e3)
	}
	if d := r.Delivery; d != nil && d.Latency.Count > 0 {
		visit(metric{figure: "delivery-p50", resolution: 1}, d.Latency.P50)
		visit(metric{figure: "delivery-p99", resolution: 1}, d.Latency.P99)
	}
}

// counts returns the calls of the metric's span in a run, which are none if it has no such span.
func (m metric) counts(r *comparedRun) Counts {
	s, _ := r.find(m.span)
	return s.Counts
}

// parts returns the parts of the metric's span in all runs.
func (m metric) parts(runs []*comparedRun) [][]Interval {
	var parts [][]Interval
	for _, r := range runs {
		s, _ := r.find(m.span)
		parts = append(parts, s.partsWithStragglers()...)
	}
	return parts
}

// confirmed withdraws the verdict of d if the pooled calls of each side do not support it.
func (m metric) confirmed(d Difference, a, b []*comparedRun) Difference {
	spansA, spansB := m.parts(a), m.parts(b)
	if d.Verdict == OnlyOne || d.Verdict == NotKnown || len(spansA) == 0 || len(spansB) == 0 {
		return d
	}
	if q, isQuantile := quantileFigures[m.figure]; isQuantile {
		return confirmedQuantile(d, q, spansA, spansB)
	}
	isUndisturbedGap := m.figure == "gap" && !isDisturbed(m.span.name)
	if isUndisturbedGap && d.Verdict != Same && !longGapsRecur(spansA, spansB, math.Sqrt(d.A*d.B)) {
		d.Verdict = Inconclusive
	}
	return d
}

func confirmedQuantile(d Difference, q float64, spansA, spansB [][]Interval) Difference {
	a, errA := distributionOf(spansA)
	b, errB := distributionOf(spansB)
	if errA != nil || errB != nil || a.calls() == 0 || b.calls() == 0 {
		return d // without histograms, the variation between the runs is all that is known
	}
	switch tooFew := tooFewCalls(q, a, b); {
	case tooFew != "":
		d.Verdict, d.Reason = NotKnown, tooFew
	case d.Verdict == Worse && b.exceeds(a, q, 1), d.Verdict == Better && a.exceeds(b, q, 1):
	case d.Verdict != Same:
		d.Verdict = Inconclusive
	}
	return d
}

func (m metric) compare(a, b []float64) Difference {
	slices.Sort(a)
	slices.Sort(b)
	d := Difference{
		Phase: m.span.name, Figure: m.figure, Verdict: Inconclusive,
		A: quantile(a, 0.5), SpreadA: quantile(a, 1) - quantile(a, 0),
		B: quantile(b, 0.5), SpreadB: quantile(b, 1) - quantile(b, 0),
	}
	switch {
	case len(a) == 0 || len(b) == 0:
		d.Verdict = OnlyOne
	case len(a)+len(b) == 2:
		d.Verdict, d.Reason = NotKnown, "only one run of each side has a value"
	case math.Abs(d.A-d.B) > max(minChange*d.A, m.resolution) && (m.significant(a, b) || m.separated(a, b)):
		d.Verdict = verdict(d.A, d.B, m.figure == "rate")
	case m.equivalent(a, b):
		d.Verdict = Same
	}
	return d
}

// The critical values of Student's t for 1, 2, … degrees of freedom, two-sided.  The last one is
// conservative for more.
var (
	criticalT1  = []float64{63.66, 9.925, 5.841, 4.604, 4.032, 3.707, 3.499, 3.355, 3.250, 3.169, 3.106, 3.055, 3.012, 2.977, 2.947} // 1 %
	criticalT10 = []float64{6.314, 2.920, 2.353, 2.132, 2.015, 1.943, 1.895, 1.860, 1.833, 1.812, 1.796, 1.782, 1.771, 1.761, 1.753} // 10 %
)

func (m metric) significant(a, b []float64) bool {
	distance, radius := m.confidence(a, b, criticalT1)
	return distance > radius
}

func (m metric) equivalent(a, b []float64) bool {
	distance, radius := m.confidence(a, b, criticalT10)
	return distance+radius <= math.Log(margin(m.figure))
}

// separated reports whether a factor of 2 lies between the sorted values of two sides.  The t-test
// misses that if a regression is erratic, since the variance is then high, or if there are only
// three runs.
func (m metric) separated(a, b []float64) bool {
	below := func(low, high []float64) bool { return 2*(low[len(low)-1]+m.resolution) < high[0]+m.resolution }
	// A single run may be an outlier.  For a quantile, the pooled calls tell whether it is.
	_, isQuantile := quantileFigures[m.figure]
	isReliable := min(len(a), len(b)) > 1 || isQuantile
	return isReliable && (below(a, b) || below(b, a))
}

// confidence returns the distance between the means of the logarithms, and the radius of its
// confidence interval.  It pools the variances, so one side may have a single run.
func (m metric) confidence(a, b, critical []float64) (distance, radius float64) {
	meanA, squaresA := m.logMoments(a)
	meanB, squaresB := m.logMoments(b)
	freedom := len(a) + len(b) - 2
	standardError := math.Sqrt((squaresA + squaresB) / float64(freedom) * (1/float64(len(a)) + 1/float64(len(b))))
	return math.Abs(meanA - meanB), critical[min(freedom, len(critical))-1] * standardError
}

// logMoments returns the mean of the logarithms, and the sum of their squared deviations.  Adding
// the resolution keeps the logarithm of zero finite.
func (m metric) logMoments(values []float64) (mean, squares float64) {
	for _, v := range values {
		mean += math.Log(v+m.resolution) / float64(len(values))
	}
	for _, v := range values {
		deviation := math.Log(v+m.resolution) - mean
		squares += deviation * deviation
	}
	return mean, squares
}

// worstLedger has the highest counts of any run.  It is nil if a run has no ledger.
func worstLedger(runs []*Report) *Ledger {
	worst := &Ledger{Complete: true}
	for _, r := range runs {
		l := r.Ledger
		if l == nil {
			return nil
		}
		worst.Twice, worst.Lost, worst.Phantom = max(worst.Twice, l.Twice), max(worst.Lost, l.Lost), max(worst.Phantom, l.Phantom)
		worst.Complete = worst.Complete && l.Complete
	}
	return worst
}
