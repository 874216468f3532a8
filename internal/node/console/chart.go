package console

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// chart is a time series chart.  Its lines have coordinates from 0 to 1000 and are stretched to the
// width of the page; labels are positioned in percent, and are not stretched.
type chart struct {
	Title string
	Text  string // alternative text, for screen readers
	Grid  []tick // horizontal grid lines
	Times []tick
	Lines []line
	Marks []*chartMark
}

type tick struct {
	At    float64 // percent, from the left or from the top
	Label string
}

type line struct {
	Class string // CSS class
	Path  string
	Label string
	Now   string // the latest value
}

type chartMark struct {
	At     float64
	Number int // position in the list of marks; 0 if there is no room to show it
	Bad    bool
}

// Left reports whether there is no room for the number on the right.
func (m *chartMark) Left() bool { return m.At > 96 }

// axis divides the time of a chart into equal intervals.
type axis struct {
	begin  time.Time
	step   time.Duration
	length []time.Duration // time that the samples cover; 0 where there are none
}

// bins aggregate the node's traffic.  They are aligned to multiples of their length, so that a line
// scrolls without changing its shape.
type bins struct {
	axis
	answered, passed []Calls
}

const maxBins = 300

func (r *recorder) bins(now time.Time, length time.Duration) *bins {
	step := max(length/maxBins, sampleEvery)
	n := int(length / step)
	begin := now.Truncate(step).Add(-time.Duration(n-1) * step)
	b := &bins{axis{begin, step, make([]time.Duration, n)}, make([]Calls, n), make([]Calls, n)}
	r.since(b.begin, func(s *sample) {
		if i := int(s.at.Sub(b.begin) / step); i >= 0 && i < n {
			b.length[i] += s.took
			s.answered.addTo(&b.answered[i])
			s.passed.addTo(&b.passed[i])
		}
	})
	return b
}

func (a *axis) at(t time.Time) float64 {
	return 100 * float64(t.Sub(a.begin)) / float64(a.step*time.Duration(len(a.length)))
}

// times are the labels of the time axis.
func (a *axis) times() (list []tick) {
	length := a.step * time.Duration(len(a.length))
	every, format := 15*time.Second, "15:04:05"
	for _, longer := range []time.Duration{30 * time.Second, time.Minute, 5 * time.Minute} {
		if length/6 >= every {
			every = longer
		}
	}
	if every >= time.Minute {
		format = "15:04"
	}
	for t := a.begin.Truncate(every).Add(every); t.Before(a.begin.Add(length)); t = t.Add(every) {
		if at := a.at(t); at > 4 && at < 96 {
			list = append(list, tick{at, t.Format(format)})
		}
	}
	return list
}

// path returns an SVG path, with gaps where there is no value.  y returns a fraction of the chart's
// height, from the bottom.
func (a *axis) path(y func(i int) (float64, bool)) string {
	var p strings.Builder
	drawing := false
	for i := range a.length {
		v, ok := y(i)
		if !ok || a.length[i] == 0 {
			drawing = false
			continue
		}
		command := 'L'
		if !drawing {
			command = 'M'
		}
		drawing = true
		x := 1000 * (float64(i) + .5) / float64(len(a.length))
		fmt.Fprintf(&p, "%c%.1f %.1f", command, x, 1000*(1-min(max(v, 0), 1)))
		if next := i + 1; next == len(a.length) || a.length[next] == 0 {
			p.WriteString("h1") // a single value is a dot
		}
	}
	return p.String()
}

// rates draws the calls per second.
func (b *bins) rates() *chart {
	perSecond := func(c []Calls, i int) float64 {
		if b.length[i] == 0 {
			return 0
		}
		return float64(c[i].Count) / b.length[i].Seconds()
	}
	failed := func(i int) float64 {
		if b.length[i] == 0 {
			return 0
		}
		return float64(b.answered[i].Failed+b.passed[i].Failed) / b.length[i].Seconds()
	}
	top, failures := 1., uint64(0)
	for i := range b.length {
		top = max(top, perSecond(b.answered, i), perSecond(b.passed, i))
		failures += b.answered[i].Failed + b.passed[i].Failed
	}
	top = ceiling(top)
	c := &chart{Title: "Calls per second", Times: b.times(), Grid: []tick{{0, rate(top)}, {50, rate(top / 2)}}}
	latest := b.latest()
	add := func(class, label string, value func(i int) float64) {
		c.Lines = append(c.Lines, line{class, b.path(func(i int) (float64, bool) { return value(i) / top, true }), label, rate(value(latest))})
	}
	add("first", "served", func(i int) float64 { return perSecond(b.answered, i) })
	add("second", "forwarded", func(i int) float64 { return perSecond(b.passed, i) })
	if failures > 0 {
		add("failed", "failed", failed)
	}
	c.describe()
	return c
}

// row is one time span in the table form of the charts.
type row struct {
	Time             time.Time
	Answered, Passed float64 // calls per second
	Failed           uint64
	Half, Slowest    string // p50 and maximum latency
}

const maxRows = 15

// rows returns the charts as a table, the latest first.
func (b *bins) rows() (rows []row) {
	each := (len(b.length) + maxRows - 1) / maxRows
	for end := len(b.length); end > 0; end -= each {
		var answered, passed Calls
		var length time.Duration
		begin := max(0, end-each)
		for i := begin; i < end; i++ {
			answered.add(&b.answered[i])
			passed.add(&b.passed[i])
			length += b.length[i]
		}
		if length == 0 {
			continue
		}
		r := row{Time: b.begin.Add(time.Duration(begin) * b.step), Failed: answered.Failed + passed.Failed, Half: "–", Slowest: "–"}
		r.Answered, r.Passed = float64(answered.Count)/length.Seconds(), float64(passed.Count)/length.Seconds()
		if half, ok := answered.quantile(.5); ok {
			slowest, _ := answered.quantile(1)
			r.Half, r.Slowest = duration(half), duration(slowest)
		}
		rows = append(rows, r)
	}
	return rows
}

// latest returns the last bin that is complete.
func (b *bins) latest() int {
	for i := len(b.length) - 2; i > 0; i-- {
		if b.length[i] > 0 {
			return i
		}
	}
	return 0
}

// latencies draws how long calls took, or returns nil if there were none.
func (b *bins) latencies(title string, calls []Calls) *chart {
	var all Calls
	for i := range calls {
		all.add(&calls[i])
	}
	if _, any := all.quantile(.5); !any {
		return nil
	}
	least, most := time.Duration(math.MaxInt64), time.Duration(0)
	for i := range calls {
		if q, ok := calls[i].quantile(.5); ok {
			least = min(least, q)
		}
		if q, ok := calls[i].quantile(1); ok {
			most = max(most, q)
		}
	}
	scale := newLogScale(least, most)
	c := &chart{Title: title, Times: b.times(), Grid: scale.grid()}
	for _, x := range []struct {
		class, label string
		q            float64
	}{{"first", "p50", .5}, {"second", "p99", .99}, {"third", "max", 1}} {
		path := b.path(func(i int) (float64, bool) {
			v, ok := calls[i].quantile(x.q)
			return scale.height(v), ok
		})
		now := "–"
		if v, ok := calls[b.latest()].quantile(x.q); ok {
			now = duration(v)
		}
		c.Lines = append(c.Lines, line{x.class, path, x.label, now})
	}
	c.describe()
	return c
}

// logScale is the scale of latencies, on which a pause of a second does not flatten the milliseconds.
type logScale struct{ low, high float64 } // powers of ten, in seconds

func newLogScale(least, most time.Duration) logScale {
	low := math.Floor(math.Log10(least.Seconds()))
	high := math.Ceil(math.Log10(most.Seconds()))
	return logScale{low, max(high, low+1)}
}

// height returns the position of d as a fraction of the chart's height, from the bottom.
func (s logScale) height(d time.Duration) float64 {
	return (math.Log10(max(d.Seconds(), 1e-9)) - s.low) / (s.high - s.low)
}

func (s logScale) grid() (ticks []tick) {
	for e := s.high; e > s.low; e-- {
		label := duration(time.Duration(math.Round(math.Pow(10, e) * 1e9)))
		ticks = append(ticks, tick{100 * (s.high - e) / (s.high - s.low), label})
	}
	return ticks
}

func (c *chart) describe() {
	texts := make([]string, len(c.Lines))
	for i, l := range c.Lines {
		texts[i] = l.Label + " " + l.Now
	}
	c.Text = c.Title + ", now: " + strings.Join(texts, ", ")
}

// mark draws a line for each mark.  A line is labeled with the mark's position in the list, unless
// it is too close to the previous label.
func (c *chart) mark(a *axis, marks []Mark) {
	last := math.Inf(1)
	for i, m := range marks { // the latest first
		x := &chartMark{At: a.at(m.Time), Bad: m.Bad}
		if last-x.At > 2.5 {
			x.Number, last = i+1, x.At
		}
		if x.At >= 0 && x.At <= 100 {
			c.Marks = append(c.Marks, x)
		}
	}
}

// ceiling rounds v up to one significant digit.
func ceiling(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	return math.Ceil(v/unit) * unit
}
