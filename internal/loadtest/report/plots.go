package report

import (
	"fmt"
	"math"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// plots is what page.js draws.  Times are in seconds, latencies in microseconds; null is no value.
type plots struct {
	Series timeSeries  `json:"series"`
	Faults []faultMark `json:"faults"`
	Nines  []float64   `json:"nines"`  // x of the curves: -log10(1-q)
	Curves []curve     `json:"curves"` // in order: phases, then baselines
	Length float64     `json:"length"`
	Works  []workPlots `json:"works,omitempty"` // empty unless the run has several workloads
}

// workPlots are the plots of one workload alone.
type workPlots struct {
	Name string `json:"name"`
	plots
}

// timeSeries has one point for each interval, or for several that have few calls, drawn at their midpoint.
type timeSeries struct {
	At     []float64  `json:"at"`
	Rate   []float64  `json:"rate"`
	Failed []float64  `json:"failed"` // calls a second
	Asked  []*float64 `json:"asked"`
	P50    []*float64 `json:"p50"`
	P99    []*float64 `json:"p99"`
	P999   []*float64 `json:"p999"`
	Max    []*float64 `json:"max"`

	// The bars of failed calls are never joined, so they have times of their own.
	FailsAt []float64 `json:"fails_at"`
	Fails   []*int64  `json:"fails"` // nil for none, since a log axis cannot show 0
}

type faultMark struct {
	At       float64       `json:"at"`
	Healed   *float64      `json:"healed"`
	Label    string        `json:"label"`
	Steps    []Replacement `json:"steps,omitempty"`
	Recovery *recoveryMark `json:"recovery,omitempty"` // nil if it was not measured
}

// recoveryMark is the bar from the start of a fault until the service has recovered, or the run has ended.
type recoveryMark struct {
	To     float64 `json:"to"`
	Text   string  `json:"text"`
	Failed bool    `json:"failed"`
}

type curve struct {
	Name     string     `json:"name"`
	Baseline bool       `json:"baseline"`
	Y        []*float64 `json:"y"`
}

func (r *Report) plots() (plots, error) { return r.plotsOfShare(1) }

// plotsOfShare returns the plots of a report that covers this share of the offered rate.
func (r *Report) plotsOfShare(share float64) (plots, error) {
	p := plots{Series: r.timeSeries(share), Faults: []faultMark{}, Curves: []curve{}, Length: r.Total.To}
	for _, f := range r.Faults {
		m := faultMark{At: f.At, Label: faultLabel(f), Steps: f.Replacements}
		if f.RecoveryMS != nil {
			m.Recovery = &recoveryMark{To: f.At + *f.RecoveryMS/1e3, Text: f.recoveryCell()}
			if f.isRolling() { // its time is that of the worst step, and does not begin with the fault
				m.Recovery.To = f.At
			}
		}
		if isUnrecovered(f) {
			m.Recovery.To, m.Recovery.Failed = r.Total.To, true
		}
		if f.Healed >= 0 {
			m.Healed = new(f.Healed)
		} else if f.isRolling() {
			m.Healed = new(f.At + f.TookMS/1e3)
		}
		p.Faults = append(p.Faults, m)
	}
	var most int64
	for _, phase := range r.Phases {
		most = max(most, phase.Latency.Count)
	}
	for _, b := range r.Baselines {
		most = max(most, b.Latency.Count)
	}
	p.Nines = ninesGrid(most)
	for _, phase := range r.Phases {
		if err := p.addCurve(phase.Name, phase.Latency, false); err != nil {
			return p, fmt.Errorf("phase %q: %w", phase.Name, err)
		}
	}
	for _, b := range r.Baselines {
		if err := p.addCurve(b.Name, b.Latency, true); err != nil {
			return p, fmt.Errorf("baseline %q: %w", b.Name, err)
		}
	}
	for _, w := range r.Works {
		if len(r.Works) == 1 || len(w.Intervals) == 0 {
			continue
		}
		part := r.ofWork(w.Name)
		ofWork, err := part.plotsOfShare(float64(w.ended()) / float64(max(r.Total.ended(), 1)))
		if err != nil {
			return p, fmt.Errorf("workload %q: %w", w.Name, err)
		}
		clear(ofWork.Series.Asked) // the offered rate is that of all workloads together
		p.Works = append(p.Works, workPlots{w.Name, ofWork})
	}
	return p, nil
}

func (r *Report) timeSeries(share float64) timeSeries {
	s := timeSeries{
		At: []float64{}, Rate: []float64{}, Failed: []float64{}, Asked: []*float64{},
		P50: []*float64{}, P99: []*float64{}, P999: []*float64{}, Max: []*float64{},
		FailsAt: []float64{}, Fails: []*int64{},
	}
	usual := r.usualInterval()
	points := r.joinedIntervals(share)
	for i, v := range points {
		at := v.middle()
		good, failed, length := smoothed(points, i, usual)
		s.At = append(s.At, at)
		s.Rate = append(s.Rate, perSecond(good, length))
		s.Failed = append(s.Failed, perSecond(failed, length))
		s.Asked = append(s.Asked, r.Load.asked(at))
		s.P50 = append(s.P50, v.Latency.value(v.Latency.P50))
		s.P99 = append(s.P99, v.Latency.value(v.Latency.P99))
		s.P999 = append(s.P999, v.Latency.value(v.Latency.P999))
		s.Max = append(s.Max, v.Latency.value(v.Latency.Max))
	}
	for i, v := range r.Intervals {
		s.FailsAt = append(s.FailsAt, v.middle())
		s.Fails = append(s.Fails, nil)
		if n := v.Failed(); n > 0 {
			s.Fails[i] = new(n)
		}
	}
	return s
}

// smoothed returns the calls and the length of interval i.  An interval of less than half the usual
// length is combined with a neighbor in the same phase, since its rate alone would be noise.
func smoothed(intervals []Interval, i int, usual float64) (good, failed int64, length float64) {
	v := intervals[i]
	good, failed, length = v.replies(), v.Failed(), v.To-v.From
	if length >= usual/2 {
		return good, failed, length
	}
	for _, j := range []int{i - 1, i + 1} {
		if j >= 0 && j < len(intervals) && intervals[j].Phase == v.Phase {
			n := intervals[j]
			return good + n.replies(), failed + n.Failed(), length + n.To - n.From
		}
	}
	return good, failed, length
}

// usualInterval returns the median length of the intervals, in seconds.
func (r *Report) usualInterval() float64 {
	if len(r.Intervals) == 0 {
		return 0
	}
	lengths := make([]float64, len(r.Intervals))
	for i, v := range r.Intervals {
		lengths[i] = v.To - v.From
	}
	slices.Sort(lengths)
	return lengths[len(lengths)/2]
}

// perSecond returns a rate.  It is 0 for a span below a nanosecond, where the quotient might not be
// finite.
func perSecond(n int64, seconds float64) float64 {
	if seconds < 1e-9 {
		return 0
	}
	return math.Round(float64(n)/seconds*10) / 10
}

// asked returns the offered rate at a time.  It is nil in a closed loop, and after the last step.
func (l Load) asked(at float64) *float64 {
	var end float64
	for _, s := range l.Steps {
		end += s.ForS
		if at < end {
			return new(s.Rate)
		}
	}
	return nil
}

// value returns us as a point of a plot, or nil if there was no call.
func (l Latency) value(us float64) *float64 {
	if l.Count == 0 || us <= 0 {
		return nil // a log axis cannot show 0
	}
	return new(us)
}

// maxNines is the highest percentile of the curves: 99.99999 %.
const maxNines = 7

// ninesGrid returns the x coordinates for curves of up to the given number of values: 20 points for
// each nine, and the median.
func ninesGrid(values int64) []float64 {
	grid := []float64{}
	if values == 0 {
		return grid
	}
	end := min(math.Log10(float64(values)), maxNines)
	for i := 0; float64(i)/20 <= end; i++ {
		grid = append(grid, float64(i)/20)
	}
	if median := nines(50); median <= end {
		grid = append(grid, median)
	}
	slices.Sort(grid)
	return slices.Compact(append(grid, end))
}

// nines returns the x coordinate of a percentile.
func nines(percentile float64) float64 { return -math.Log10(1 - percentile/100) }

// addCurve adds the percentile curve of l.  Without a histogram, the curve has only the stored
// quantiles.
func (p *plots) addCurve(name string, l Latency, baseline bool) error {
	if l.Count == 0 {
		return nil
	}
	c := curve{Name: name, Baseline: baseline, Y: make([]*float64, len(p.Nines))}
	if l.Histogram == "" {
		for i, n := range p.Nines {
			c.Y[i] = l.quantileAt(n)
		}
	} else {
		h, err := l.Decode()
		if err != nil {
			return err
		}
		c.fill(p.Nines, h)
	}
	p.Curves = append(p.Curves, c)
	return nil
}

// fill sets the curve's points as far as the sample size allows: 1,000 values show nothing beyond
// 99.9 %.
func (c *curve) fill(grid []float64, h *hdrhistogram.PackedHistogram) {
	end := math.Log10(float64(h.TotalCount()))
	for i, n := range grid {
		if n > end+1e-9 {
			return
		}
		if v := h.ValueAtPercentile(100 * (1 - math.Pow(10, -n))); v > 0 {
			c.Y[i] = new(micros(v))
		}
	}
}

func (l Latency) quantileAt(nine float64) *float64 {
	for _, q := range []struct{ percentile, us float64 }{{50, l.P50}, {90, l.P90}, {99, l.P99}, {99.9, l.P999}, {99.99, l.P9999}} {
		if math.Abs(nines(q.percentile)-nine) < 1e-9 && nine <= math.Log10(float64(l.Count)) {
			return l.value(q.us)
		}
	}
	return nil
}
