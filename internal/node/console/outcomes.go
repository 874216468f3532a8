package console

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// outcomesEvery covers several reports of each member, which come every 2 s.
	outcomesEvery = 10 * time.Second
	// shortestSpan is the least that a chart of outcomes shows.
	shortestSpan = 5 * time.Minute
)

// outcomeHistory samples the node's records of services and consumer groups.  It keeps only the samples
// with calls, so a busy service takes 4 kB, and an idle one nothing.
type outcomeHistory struct {
	table *outcomes.Table // nil if there is nothing to draw

	mu          sync.Mutex // guards what follows
	first, last time.Time  // times of the first and the latest sample
	totals      map[outcomes.Subject]outcomes.Counts
	samples     map[outcomes.Subject][]outcomeSample // the oldest first
}

// outcomeSample covers the calls that were reported since the previous sample.
type outcomeSample struct {
	at              int64   // Unix time in seconds
	calls, failures float32 // per second
	mean            time.Duration
}

// record takes samples until ctx ends.
func (h *outcomeHistory) record(ctx context.Context) {
	if h.table == nil {
		return
	}
	for deadline.WaitTick(ctx, outcomesEvery) {
		h.take(time.Now())
	}
}

func (h *outcomeHistory) take(at time.Time) {
	totals := map[outcomes.Subject]outcomes.Counts{}
	for _, s := range h.table.Subjects() {
		totals[s] = h.table.Totals(s)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	before, seconds := h.totals, at.Sub(h.last).Seconds()
	h.totals, h.last = totals, at
	if before == nil {
		h.first = at
		return
	}
	samples := map[outcomes.Subject][]outcomeSample{}
	for s, total := range totals {
		list := slices.DeleteFunc(h.samples[s], func(x outcomeSample) bool { return at.Sub(time.Unix(x.at, 0)) > span })
		if growth := total.Since(before[s]); growth.Calls() > 0 {
			list = append(list, outcomeSample{at.Unix(), float32(growth.Calls() / seconds), float32(growth.Failures() / seconds), growth.Mean()})
		}
		if len(list) > 0 {
			samples[s] = list
		}
	}
	h.samples = samples
}

// charts draws the rates and the latency of a subject, or nothing if it has had no calls.  The
// parameter what names the calls in the title, such as "Attempts".
func (h *outcomeHistory) charts(s outcomes.Subject, what string, marks []Mark) []*chart {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.samples[s]) == 0 {
		return nil
	}
	length := min(max(h.last.Sub(h.first), shortestSpan), span)
	n := int(length / outcomesEvery)
	x := &axis{h.last.Add(-time.Duration(n) * outcomesEvery), outcomesEvery, make([]time.Duration, n)}
	for i := range n {
		if end := x.begin.Add(time.Duration(i+1) * x.step); end.Sub(h.first) > x.step/2 {
			x.length[i] = x.step
		}
	}
	values := make([]outcomeSample, n)
	for _, sample := range h.samples[s] {
		steps := math.Round(float64(time.Unix(sample.at, 0).Sub(x.begin)) / float64(x.step))
		if i := int(steps) - 1; i >= 0 && i < n {
			values[i] = sample
		}
	}

	charts := []*chart{x.outcomeRates(what, values)}
	if latency := x.meanLatency(values); latency != nil {
		charts = append(charts, latency)
	}
	for _, c := range charts {
		c.describe()
		c.mark(x, marks)
	}
	return charts
}

func (a *axis) outcomeRates(what string, values []outcomeSample) *chart {
	top := 1.
	for _, v := range values {
		top = max(top, float64(v.calls))
	}
	top = ceiling(top)
	latest := values[len(values)-1]
	calls := a.path(func(i int) (float64, bool) { return float64(values[i].calls) / top, true })
	failures := a.path(func(i int) (float64, bool) { return float64(values[i].failures) / top, true })
	return &chart{
		Title: what + " per second", Times: a.times(), Grid: []tick{{0, rate(top)}, {50, rate(top / 2)}},
		Lines: []line{{"first", calls, "all", rate(float64(latest.calls))}, {"failed", failures, "failed", rate(float64(latest.failures))}},
	}
}

// meanLatency returns nil if no call was timed.
func (a *axis) meanLatency(values []outcomeSample) *chart {
	var means []time.Duration
	for _, v := range values {
		if v.mean > 0 {
			means = append(means, v.mean)
		}
	}
	if len(means) == 0 {
		return nil
	}
	scale := newLogScale(slices.Min(means), slices.Max(means))
	path := a.path(func(i int) (float64, bool) { return scale.height(values[i].mean), values[i].mean > 0 })
	now := "–"
	if latest := values[len(values)-1].mean; latest > 0 {
		now = duration(latest)
	}
	return &chart{Title: "Latency", Times: a.times(), Grid: scale.grid(), Lines: []line{{"first", path, "mean", now}}}
}

// outcomesPart is the part of a page with the charts of a subject, and with its problems.
type outcomesPart struct {
	Charts   []*chart
	Episodes []episode // numbered as the marks in the charts
}

// outcomesOf returns the charts and episodes of a subject.  The caller must have checked that the
// user may see it.
func (p *Page) outcomesOf(s outcomes.Subject, what string) (part outcomesPart) {
	part.Episodes = slices.DeleteFunc(p.watch.episodes.all(), func(e episode) bool {
		return e.Object != s.Object || e.Topic != s.Topic || e.Subscription != s.Subscription
	})
	part.Episodes = part.Episodes[:min(len(part.Episodes), shownEpisodes)]
	slices.SortStableFunc(part.Episodes, func(a, b episode) int { return b.Began.Compare(a.Began) })
	marks := make([]Mark, len(part.Episodes))
	for i, e := range part.Episodes {
		marks[i] = Mark{Time: e.Began, Bad: e.Level == "bad"}
	}
	part.Charts = p.outcomes.charts(s, what, marks)
	return part
}
