package report

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Merge adds up the runs of several generators that were started together against one target, with
// the same work, serializer, contract and length, and the same phases in the same order.
// Incompatible reports are an error.  The reports are not changed.  If only one generator has
// injected faults, it counts as the first, and its phases apply to all, and so does its SLO if the
// others have none.
//
// Calls, errors and ledgers are added, rates, callers, steps and CPU time too; histograms are
// merged, so that quantiles are those of all calls; the longest gap and the soonest first
// successful call are those of any generator.
//
// An interval is added to the first report's interval that is nearest to its midpoint, or to one during
// a fault that it overlaps.  That goes by the generators' clocks, or by the time since each began to
// record if several have injected faults.  An offset of more than an interval is noted as a problem.
//
// Faults that several generators report are kept once.  All generators must have their spikes at the same
// times, and a spike lasts from its earliest start to its latest end.
// Environment, command, seed and start are those of the first report.  Baselines are
// left out, as they ran on the generators one by one.  The conditions of the SLO, the failed calls that
// none of them covers, and the recovery from spikes are evaluated anew for the sum.  The sum is OK if it passes
// these, and no generator had another problem that failed its run.
//
// Stored data: a report of a release up to 0.8 counts as failed by a problem if it is not OK and has one.
func Merge(reports ...*Report) (*Report, error) {
	if len(reports) == 0 {
		return nil, errors.New("report: merge: there is no report")
	}
	for i, r := range reports {
		if err := r.checkMergeInput(); err != nil {
			return nil, fmt.Errorf("report: merge: report %d: %w", i+1, err)
		}
	}
	reports, err := align(reports)
	if err != nil {
		return nil, fmt.Errorf("report: merge: %w", err)
	}
	for i, r := range reports {
		if err := mergeable(reports[0], r); err != nil {
			return nil, fmt.Errorf("report: merge: report %d: %w", i+1, err)
		}
		if slices.ContainsFunc(reports[:i], func(o *Report) bool { return r.Run != "" && o.Run == r.Run }) {
			return nil, fmt.Errorf("report: merge: report %d: it is given twice: run %s", i+1, r.Run)
		}
	}
	m := merger{reports: reports, sum: reports[0].complete()}
	if len(reports) == 1 {
		return m.sum, nil
	}
	m.load()
	m.ledgers()
	m.faults()
	m.problems()
	if err := errors.Join(m.counts(), m.deliveries(), m.breakdown(), m.scripts()); err != nil {
		return nil, fmt.Errorf("report: merge: %w", err)
	}
	m.sum.MeasureRecovery()
	if err := m.evaluateSLO(); err != nil {
		return nil, fmt.Errorf("report: merge: %w", err)
	}
	return m.sum, nil
}

func (r *Report) checkMergeInput() error {
	if r.Schema != Schema {
		return fmt.Errorf("schema is %q, want %q", r.Schema, Schema)
	}
	return r.check()
}

// mergeable reports why two runs cannot be added.
func mergeable(a, b *Report) error {
	for _, c := range []struct{ what, a, b string }{
		{"target", a.Target.Kind + " " + a.Target.Name, b.Target.Kind + " " + b.Target.Name},
		{"mode", a.Load.Mode, b.Load.Mode},
		{"workload", strings.Join(a.Load.Works, ","), strings.Join(b.Load.Works, ",")},
		{"clients", strings.Join(a.Load.Clients, ","), strings.Join(b.Load.Clients, ",")},
		{"contract", a.Load.Contract, b.Load.Contract},
		{"serializer", a.Load.Serializer, b.Load.Serializer},
		{"duration", seconds(a.Load.DurationS), seconds(b.Load.DurationS)},
		{"steps", stepLengths(a.Load.Steps), stepLengths(b.Load.Steps)},
		{"phases", names(a.Phases, func(p Phase) string { return p.Name }), names(b.Phases, func(p Phase) string { return p.Name })},
		{"workloads that ran", names(a.Works, func(w Work) string { return w.Name }), names(b.Works, func(w Work) string { return w.Name })},
		{"SLO", names(a.SLO, func(c Check) string { return c.Want }), names(b.SLO, func(c Check) string { return c.Want })},
	} {
		if c.a != c.b {
			return fmt.Errorf("%s is %q, that of the first is %q: merge runs of one command", c.what, c.b, c.a)
		}
	}
	offset, _ := b.offsetFrom(a)
	apart := offset.Abs()
	if length := time.Duration(a.Load.DurationS * float64(time.Second)); apart > length {
		return fmt.Errorf("it started %v apart from the first, and the run is %v long: they did not run at the same time", apart, length)
	}
	return nil
}

func stepLengths(steps []Step) string {
	return names(steps, func(s Step) string { return seconds(s.ForS) })
}

func names[T any](items []T, name func(T) string) string {
	var all []string
	for _, i := range items {
		all = append(all, name(i))
	}
	return strings.Join(all, ", ")
}

// merger adds all reports up in sum, which begins as a copy of the first.
type merger struct {
	reports []*Report
	sum     *Report
}

func (m *merger) load() {
	l, g := &m.sum.Load, &m.sum.Generator
	l.Steps = slices.Clone(l.Steps)
	l.Generators = max(l.Generators, 1)
	for _, r := range m.reports[1:] {
		l.From = max(l.From, r.Load.From)
		l.To = max(l.From, min(l.end(), r.Load.end()))
		l.Callers += r.Load.Callers
		l.TimeoutS = min(l.TimeoutS, r.Load.TimeoutS)
		l.Generators += max(r.Load.Generators, 1)
		for i, s := range r.Load.Steps {
			l.Steps[i].Rate += s.Rate
		}
		o := r.Generator
		g.Due += o.Due
		g.Begun += o.Begun
		g.Unsent += o.Unsent
		g.Waited += o.Waited
		g.NeededCallers = max(g.NeededCallers, o.NeededCallers) // the flag is given to each generator
		g.NeedsRoom = g.NeedsRoom || o.NeedsRoom
		g.GrowingWork = cmp.Or(g.GrowingWork, o.GrowingWork)
		g.Kept = g.Kept && o.Kept
		g.Saturated = g.Saturated || o.Saturated
		g.Growth = max(g.Growth, o.Growth)
		g.CPUS += o.CPUS
		g.CPUFrac = max(g.CPUFrac, o.CPUFrac) // each generator has its own machine, so the busiest counts
	}
}

func (m *merger) ledgers() {
	first := m.sum.Ledger
	if first == nil {
		first = &Ledger{Complete: true}
	}
	all, known := *first, m.sum.Ledger != nil
	all.Examples = slices.Clone(all.Examples)
	for _, r := range m.reports[1:] {
		if r.Ledger == nil {
			known = false
			continue
		}
		o := r.Ledger
		all.Calls += o.Calls
		all.Ran += o.Ran
		all.Twice += o.Twice
		all.Lost += o.Lost
		all.Phantom += o.Phantom
		all.Unknown += o.Unknown
		all.UnknownRan += o.UnknownRan
		all.OnewayLost += o.OnewayLost
		all.Strangers += o.Strangers
		all.Examples = append(all.Examples, o.Examples...)
		all.Complete = all.Complete && o.Complete
	}
	if !known {
		m.sum.Ledger = nil
		return
	}
	m.sum.Ledger = &all
}

func (m *merger) deliveries() (err error) {
	var sum Delivery
	var latencies []Latency
	for _, r := range m.reports {
		if d := r.Delivery; d != nil {
			latencies = append(latencies, d.Latency)
			sum.Redelivered += d.Redelivered
			m.sum.Delivery = &sum
		}
	}
	if sum.Latency, err = sumLatencies(latencies); err != nil {
		return fmt.Errorf("delivery: %w", err)
	}
	return nil
}

func (m *merger) faults() {
	for _, r := range m.reports[1:] {
		for _, f := range r.Faults {
			same := func(o Fault) bool {
				return o.Spec == f.Spec && o.Round == f.Round && slices.Equal(o.Targets, f.Targets)
			}
			if i := slices.IndexFunc(m.sum.Faults, same); i >= 0 {
				m.sum.Faults[i].add(f)
			} else {
				m.sum.Faults = append(m.sum.Faults, f)
			}
		}
	}
	slices.SortStableFunc(m.sum.Faults, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
}

// add adds another generator's entry for the same fault.
func (f *Fault) add(other Fault) {
	f.Stragglers = slices.Concat(f.Stragglers, other.Stragglers)
	if f.isSpike() {
		// The calls of the earliest spike must not count as normal service, or a slow service would pass as recovered.
		f.At = min(f.At, other.At)
		f.Healed = max(f.Healed, other.Healed)
	}
}

func (m *merger) problems() {
	m.sum.Problems, m.sum.Warnings = []string{}, nil
	note := func(i int, problem string) {
		m.sum.Problems = append(m.sum.Problems, fmt.Sprintf("generator %d: %s", i+1, problem))
	}
	baselines, unledgered := false, 0
	for i, r := range m.reports {
		for _, p := range r.Problems {
			if !isBreach(p) {
				note(i, p)
			}
		}
		for _, warning := range r.Warnings {
			m.sum.Warnings = append(m.sum.Warnings, fmt.Sprintf("generator %d: %s", i+1, warning))
		}
		if text := m.noteOnOffset(r); text != "" {
			note(i, text)
		}
		m.sum.CutShort = m.sum.CutShort || r.CutShort
		baselines = baselines || len(r.Baselines) > 0
		if r.Ledger == nil {
			unledgered++
		}
	}
	if unledgered > 0 && unledgered < len(m.reports) {
		m.sum.Problems = append(m.sum.Problems, fmt.Sprintf("%d of %d generators have no ledger, so the sum has none", unledgered, len(m.reports)))
	}
	if baselines {
		m.sum.Problems = append(m.sum.Problems, "baselines are left out of a sum")
	}
	m.sum.Baselines = []Baseline{}
}

// counts adds up the totals, phases, workloads and intervals.
func (m *merger) counts() error {
	s := m.sum
	var lags []Latency
	total := []Phase{s.Total}
	for _, r := range m.reports {
		lags = append(lags, r.Generator.Lag)
		if r != m.reports[0] {
			total = append(total, r.Total)
			s.Stragglers = append(s.Stragglers, r.Stragglers...)
		}
	}
	s.Generator.Lag = sumLags(lags)
	var err error
	if s.Total, err = sumPhases(total); err != nil {
		return fmt.Errorf("total: %w", err)
	}
	for i := range s.Phases {
		parts := collect(m.reports, func(r *Report) Phase { return r.Phases[i] })
		if s.Phases[i], err = sumPhases(parts); err != nil {
			return fmt.Errorf("phase %q: %w", s.Phases[i].Name, err)
		}
	}
	for i := range s.Works {
		if s.Works[i], err = m.sumWork(i); err != nil {
			return fmt.Errorf("work %q: %w", m.reports[0].Works[i].Name, err)
		}
	}
	s.Intervals, err = m.sumIntervals(func(r *Report) []Interval { return r.Intervals })
	return err
}

// sumWork adds up workload i of all reports.  The sum has intervals only if every report has them.
func (m *merger) sumWork(i int) (sum Work, err error) {
	sum.Name = m.reports[0].Works[i].Name
	hasIntervals := true
	for _, r := range m.reports {
		sum.Rate += r.Works[i].Rate
		sum.Expected += r.Works[i].Expected
		hasIntervals = hasIntervals && len(r.Works[i].Intervals) > 0
	}
	if hasIntervals {
		if sum.Intervals, err = m.sumIntervals(func(r *Report) []Interval { return r.Works[i].Intervals }); err != nil {
			return sum, err
		}
	}
	sum.Counts, err = sumCounts(collect(m.reports, func(r *Report) Counts { return r.Works[i].Counts }))
	return sum, err
}

func collect[T any](reports []*Report, of func(*Report) T) []T {
	parts := make([]T, len(reports))
	for i, r := range reports {
		parts[i] = of(r)
	}
	return parts
}

// sumIntervals adds intervals of each report to those of the first report's run.
func (m *merger) sumIntervals(of func(*Report) []Interval) ([]Interval, error) {
	first := m.reports[0]
	parts := make([][]Counts, len(first.Intervals))
	replies := make([]float64, len(first.Intervals))
	lastFailedDue := make([]float64, len(first.Intervals))
	for _, r := range m.reports {
		for i, v := range of(r) {
			if len(first.Intervals) == 0 {
				return nil, errors.New("the first report has no intervals, and others have")
			}
			if r != first || i >= len(parts) {
				i = first.placeOf(v)
			}
			parts[i] = append(parts[i], v.Counts)
			lastFailedDue[i] = max(lastFailedDue[i], v.LastFailedDue)
			// The rate is spread over the time that the interval covers, wherever its calls count.
			for j, overlap := range first.overlapping(v) {
				replies[j] += float64(v.replies()) * overlap / (v.To - v.From)
			}
		}
	}
	sum := append([]Interval{}, first.Intervals...)
	for i := range sum {
		v := &sum[i]
		v.LastFailedDue = lastFailedDue[i]
		v.OpenGapMS = nil // the first generator knows only its own
		var err error
		if v.Counts, err = sumCounts(parts[i]); err != nil {
			return nil, fmt.Errorf("interval %d: %w", i, err)
		}
		if length := v.To - v.From; length > 0 {
			v.Rate = min(replies[i]/length, maxNumber)
		}
	}
	return sum, nil
}

// sumPhases adds phases of one name; the span is that of the first.
func sumPhases(parts []Phase) (Phase, error) {
	sum := parts[0]
	counts := make([]Counts, len(parts))
	for i, p := range parts {
		counts[i] = p.Counts
		if i == 0 {
			continue
		}
		sum.Rate += p.Rate
		if p.FirstGoodMS >= 0 && (sum.FirstGoodMS < 0 || p.FirstGoodMS < sum.FirstGoodMS) {
			sum.FirstGoodMS = p.FirstGoodMS
		}
	}
	var err error
	sum.Counts, err = sumCounts(counts)
	return sum, err
}

func sumCounts(parts []Counts) (Counts, error) {
	sum := Counts{Errors: make(map[string]int64)}
	latencies := make([]Latency, len(parts))
	for i, c := range parts {
		sum.Good += c.Good
		sum.GapMS = max(sum.GapMS, c.GapMS)
		for kind, n := range c.Errors {
			sum.Errors[kind] += n
		}
		latencies[i] = c.Latency
	}
	var err error
	sum.Latency, err = sumLatencies(latencies)
	return sum, err
}

// sumLatencies merges latencies.  If several have values, each of those needs its histogram.
func sumLatencies(parts []Latency) (Latency, error) {
	parts = slices.DeleteFunc(slices.Clone(parts), func(l Latency) bool { return l.Count == 0 })
	switch len(parts) {
	case 0:
		return Latency{}, nil
	case 1:
		return parts[0], nil
	}
	sum, err := parts[0].Decode()
	if err != nil {
		return Latency{}, err
	}
	for _, l := range parts[1:] {
		h, err := l.Decode()
		if err != nil {
			return Latency{}, err
		}
		if dropped := sum.Merge(h); dropped > 0 {
			return Latency{}, fmt.Errorf("%d values of a histogram are outside the range of another", dropped)
		}
	}
	return LatencyOf(sum, true), nil
}

// sumLags merges histograms if it can.  A generator's lag is reported without a histogram, so the
// fallback is the maximum of each quantile.
func sumLags(parts []Latency) Latency {
	if l, err := sumLatencies(parts); err == nil {
		return l
	}
	var worst Latency
	for _, l := range parts {
		worst.Count += l.Count
		worst.Mean = max(worst.Mean, l.Mean)
		worst.P50 = max(worst.P50, l.P50)
		worst.P90 = max(worst.P90, l.P90)
		worst.P95 = max(worst.P95, l.P95)
		worst.P99 = max(worst.P99, l.P99)
		worst.P999 = max(worst.P999, l.P999)
		worst.P9999 = max(worst.P9999, l.P9999)
		worst.Max = max(worst.Max, l.Max)
	}
	return worst
}

// evaluateSLO evaluates the runs' SLO on the sum.
func (m *merger) evaluateSLO() error {
	var causes []string
	for _, r := range m.reports {
		causes = append(causes, r.causesOfFailure()...)
	}
	causes = slices.DeleteFunc(causes, followsFromCalls)
	var slo SLO
	for _, c := range m.sum.SLO {
		parsed, err := ParseSLO(c.Want)
		if err != nil {
			return err
		}
		slo = append(slo, parsed...)
	}
	m.sum.conclude(slo, causes)
	return m.sum.check()
}
