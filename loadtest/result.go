package loadtest

import (
	"context"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/counter"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// report makes the report of what was measured; evaluate completes it.
func (r *run) report(ctx context.Context, m *measurement, members []failover.Member) *report.Report {
	c := r.cfg
	rep := &report.Report{
		Schema:      report.Schema,
		Run:         fmt.Sprintf("%016x", r.id),
		Name:        c.Name,
		Started:     r.started.UTC(),
		Command:     c.Command,
		Environment: environment(ctx, c),
		Target:      report.Target{Kind: r.target.kind, Name: r.target.name, Proxied: c.linkFaults(), Secure: c.Secure, ACLFile: c.ACLFile},
		Load:        r.load(),
		Generator:   generator(m, c.Warmup),
		Total:       phase(m.record.Total),
		Faults:      r.faults,
		Problems:    []string{},
	}
	rep.RecordingStarted = m.started.UTC()
	rep.Load.To = min(rep.Total.To, rep.Load.DurationS)
	for _, member := range members {
		rep.Target.Members = append(rep.Target.Members, member.URI.String())
	}
	for i, p := range m.record.Phases {
		rep.Phases = append(rep.Phases, phase(p))
		rep.Stragglers = append(rep.Stragglers, stragglersOf(i, p.Stragglers)...)
	}
	for _, i := range m.record.Intervals {
		v := interval(i)
		if gap, endsSpan := m.record.OpenGaps[i.To]; endsSpan {
			v.OpenGapMS = new(millis(gap))
		}
		rep.Intervals = append(rep.Intervals, v)
	}
	for _, w := range c.works {
		rep.Works = append(rep.Works, work(w.String(), m.record))
	}
	r.target.breakdown.Fill(rep)
	if rep.Attempts == nil && c.pythonClients() {
		r.problem(false, "the Python package did not report its attempts, so members and retries are left out: install that of this version")
	}
	hasLittleRoom := r.hasStockServers && rep.Generator.NeededCallers > fewCallers
	rep.Generator.NeedsRoom = hasLittleRoom || hasRefusedConnections(rep)
	m.callersProviso = rep.Generator.CallersProviso()
	rep.MeasureRecovery()
	r.doubts(m)
	r.doubtWarmup(rep)
	return rep
}

// doubts records the problems of the load itself.
func (r *run) doubts(m *measurement) {
	for _, p := range r.pythons {
		if err := p.Err(); err != nil {
			r.cutShort("%v", err)
		}
	}
	if m.short != nil {
		r.cutShort("cut short after %v: %v", (m.record.Total.To - m.record.Total.From).Round(10*time.Millisecond), m.short)
		return
	}
	r.doubtSpikes(m)
	total := m.record.Total
	if n := total.Errors[errorNoLedger]; n > 0 {
		r.problem(true, "the test servers did not run %d calls because they could not write their ledgers: free disk space", n)
	}
	if n := total.Errors[counter.ErrStale.Error()]; n > 0 {
		r.problem(true, "the counter is not linearizable: %d replies missed an acknowledged call", n)
	}
	if last := finalPhase(m.record, r.cfg.Length()); last.Good == 0 && (last.Rate == 0 || total.Good == 0) {
		r.isUnanswered = true
		r.overload("no call succeeded in the last %v", (last.To - last.From).Round(10*time.Millisecond))
	}
	switch s := m.summary; {
	case !s.Kept() && r.script != nil && r.script.Usage().Saturated:
		r.overload("the generator could not offer the rate: %d of %d tasks had begun when the load ended", s.Begun, s.Due)
	case s.Growth > 0:
		why := "lower --rate"
		if s.Begun < s.Due {
			why += fmt.Sprintf(", or raise --callers%s: only %d of %d calls had begun when the load ended", m.callersProviso, s.Begun, s.Due)
		}
		r.overload("the offered rate was not sustained: the backlog grew, and latency with it by %.0f ms each second: %s", 1e3*s.Growth, why)
	case !s.Kept():
		why := "lower --rate, or raise --callers" + m.callersProviso
		switch {
		case float64(s.Lag.TotalCount()) >= 0.99*float64(s.Due): // these calls found a free caller
			why = "callers were free, but the generator was late: run it on an idle machine"
		case len(total.Errors) > 0:
			why = "calls failed, and callers waited for them"
		}
		r.overload("the offered rate was not sustained: %d of %d calls had begun when the load ended, and %d never did: %s", s.Begun, s.Due, s.Unsent, why)
	}
}

// doubtWarmup warns if an open loop's rate is too low because no replies could arrive at its start.
func (r *run) doubtWarmup(rep *report.Report) {
	const tolerance = 0.02
	length, total := rep.Load.DurationS, rep.Total
	latency := min(total.Latency.P50/1e6, total.FirstGoodMS/1e3) // a stall or a backlog raises only one of them
	succeeded := float64(total.Good) / length
	if len(r.cfg.steps) == 0 || !rep.Generator.Kept || latency-rep.Load.WarmupS <= tolerance*length || total.Rate >= (1-tolerance)*succeeded {
		return
	}
	r.problem(false, "the warm-up is shorter than a call, so the rate of %.2f/s is too low: %.2f/s were due and succeeded: give --warmup %.0fs",
		total.Rate, succeeded, math.Floor(total.Latency.P99/1e6)+1)
}

// finalPhase returns the last phase, ignoring those that were too short for any call to end.  If the target
// answered up to the end of the load, it also ignores later phases, which have only the slowest calls.
func finalPhase(record traffic.Record, loadLength time.Duration) traffic.Phase {
	answeredToTheEnd := slices.ContainsFunc(record.Intervals, func(v traffic.Interval) bool { return v.Good > 0 && v.To > loadLength-time.Second })
	for _, p := range slices.Backward(record.Phases) {
		if p.From >= loadLength && answeredToTheEnd {
			continue
		}
		if p.Good > 0 || len(p.Errors) > 0 || p.To-p.From >= time.Second {
			return p
		}
	}
	return record.Phases[0]
}

func (r *run) load() report.Load {
	c := r.cfg
	l := report.Load{
		Mode: "closed", Callers: c.Callers, Connections: c.Connections, DurationS: c.Length().Seconds(), WarmupS: c.Warmup.Seconds(),
		SettleS: c.Settle.Seconds(), TimeoutS: c.Timeout.Seconds(), Seed: c.Seed, Contract: c.Contract, Serializer: c.Serializer, Generators: 1,
	}
	if c.pythonClients() {
		l.Clients = c.Client
	}
	if c.hasScript() {
		l.Contract = "" // the script's methods have their own
	}
	for _, s := range c.offeredSteps() {
		l.Mode = "open"
		l.Steps = append(l.Steps, report.Step{Rate: s.Rate, ForS: s.For.Seconds()})
	}
	for _, w := range c.works {
		text := w.String()
		if w.Kind == workCall {
			text = c.Call
		}
		if len(c.works) > 1 {
			text += fmt.Sprintf("=%d", w.Weight)
		}
		l.Works = append(l.Works, text)
	}
	return l
}

func generator(m *measurement, warmup time.Duration) report.Generator {
	s := m.summary
	g := report.Generator{Due: s.Due, Begun: s.Begun, Unsent: s.Unsent, Kept: s.Kept(), Growth: s.Growth, Lag: report.LatencyOf(s.Lag, false), CPUS: m.cpu.Seconds()}
	g.Waited, g.NeededCallers = s.Waited, callersToAdvise(s.NeededCallers)
	g.GrowingWork = s.GrowingWork
	if length := m.record.Total.To - m.record.Total.From; length > 0 {
		g.CPUFrac = m.cpu.Seconds() / (warmup + length).Seconds() / float64(runtime.GOMAXPROCS(0))
	}
	return g
}

func work(name string, record traffic.Record) report.Work {
	counts := record.Works[name]
	w := report.Work{Name: name, Rate: counts.Rate, Counts: countsOf(counts)}
	for _, i := range record.Intervals {
		if part, isOneOfSeveral := i.Works[name]; isOneOfSeveral {
			i.Counts = part
			w.Intervals = append(w.Intervals, interval(i))
		}
	}
	return w
}

func phase(p traffic.Phase) report.Phase {
	first := -1.0
	if p.FirstGood >= 0 {
		first = millis(p.FirstGood)
	}
	if p.Good == 0 && len(p.Errors) > 0 {
		p.Gap = max(p.Gap, p.To-p.From) // the gap continued past the end of the phase
	}
	return report.Phase{
		Name: p.Name, From: p.From.Seconds(), To: p.To.Seconds(), Rate: p.Rate, Counts: countsOf(p.Counts), FirstGoodMS: first,
	}
}

func stragglersOf(phase int, byWork map[string]traffic.Counts) []report.Stragglers {
	var all []report.Stragglers
	for _, work := range slices.Sorted(maps.Keys(byWork)) {
		all = append(all, report.Stragglers{Phase: phase, Work: work, Counts: countsOf(byWork[work])})
	}
	return all
}

func interval(i traffic.Interval) report.Interval {
	return report.Interval{
		From: i.From.Seconds(), To: i.To.Seconds(), Phase: i.Phase, Rate: i.Rate, Counts: countsOf(i.Counts), LastFailedDue: i.LastFailedDue.Seconds(),
	}
}

func countsOf(c traffic.Counts) report.Counts {
	errs := c.Errors
	if errs == nil {
		errs = map[string]int64{}
	}
	l := report.LatencyOf(c.Hist, true)
	gap := millis(c.Gap)
	if slowest := l.Max / 1000; slowest <= gap*1.001+0.001 { // the same wait, which the histogram has rounded up
		gap = max(gap, slowest)
	}
	return report.Counts{Good: c.Good, Errors: errs, Latency: l, GapMS: gap}
}

// compareBaselines compares each baseline with the run's first phase, which precedes all faults.
func compareBaselines(baselines []report.Baseline, phases []report.Phase) []report.Baseline {
	if len(phases) == 0 {
		return baselines
	}
	first := phases[0]
	for i := range baselines {
		b := &baselines[i]
		b.RateRatio = ratio(first.Rate, b.Rate)
		b.P50Ratio = ratio(first.Latency.P50, b.Latency.P50)
		b.P99Ratio = ratio(first.Latency.P99, b.Latency.P99)
	}
	return slices.Clip(baselines)
}

func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}
