package traffic

import (
	"math"
	"slices"
	"sort"
	"sync/atomic"
	"time"
)

// The thresholds of [backlog.growth].
const (
	backlogBins = 40
	minGrowth   = 0.02 // seconds of latency per second of load
	// risingShare is the share of all pairs of bins in which latency must rise.  A single step in
	// latency reaches at most about half.
	risingShare = 0.85
	trendSigmas = 3
)

// backlog detects a growing queue in an open loop, whether calls wait in the generator or in the
// target.  If calls are due x % faster than the target ends them, their latency grows by x % of the
// time that passes.  Unlike the number of open calls, latency does not also grow while a slow target
// fills up at the start.
type backlog struct {
	length time.Duration // duration of the load or step
	// bins are equal spans of the load.  They sum up the calls that were due in them, failed ones too.
	bins [backlogBins]struct{ calls, dueMicros, latencyMicros atomic.Int64 }
}

// add records a call that was due within the load.
func (b *backlog) add(due, end time.Duration) {
	i := min(due*backlogBins/b.length, backlogBins-1)
	bin := &b.bins[i]
	bin.calls.Add(1)
	bin.dueMicros.Add((due - b.start(int(i))).Microseconds()) // relative, or a long run would overflow
	bin.latencyMicros.Add((end - due).Microseconds())
}

func (b *backlog) start(bin int) time.Duration { return b.length * time.Duration(bin) / backlogBins }

// growth returns by how many seconds per second the latency kept growing, over the whole load or
// its second half.  It is 0 if there is no such trend.  A stall, a step and noise do not count as a
// trend.
func (b *backlog) growth() float64 { return max(b.trend(0), b.trend(backlogBins/2)) }

// trend is the Mann-Kendall test with the Theil-Sen slope, over the bins from first on.
func (b *backlog) trend(first int) float64 {
	type point struct{ due, latency float64 }
	var points []point
	var slopes []float64
	var rising float64
	for i := first; i < backlogBins; i++ {
		bin := &b.bins[i]
		calls := float64(bin.calls.Load())
		if calls == 0 {
			continue
		}
		p := point{float64(b.start(i).Microseconds()) + float64(bin.dueMicros.Load())/calls, float64(bin.latencyMicros.Load()) / calls}
		for _, earlier := range points {
			slope := (p.latency - earlier.latency) / max(p.due-earlier.due, 1)
			slopes = append(slopes, slope)
			if slope > minGrowth {
				rising++
			}
		}
		points = append(points, p)
	}
	n, pairs := float64(len(points)), float64(len(slopes))
	if sigma := math.Sqrt(n * (n - 1) * (2*n + 5) / 18); rising < risingShare*pairs || 2*rising-pairs <= trendSigmas*sigma {
		return 0
	}
	slices.Sort(slopes)
	return slopes[len(slopes)/2]
}

// backlogs watch the whole load and each of its steps, whose trend the other steps would hide.
type backlogs struct {
	whole backlog
	steps []backlog
	ends  []time.Duration // end time of each step
}

func newBacklogs(load Load) *backlogs {
	b := &backlogs{whole: backlog{length: load.Duration()}}
	if len(load.Steps) > 1 {
		b.steps = make([]backlog, len(load.Steps))
	}
	var end time.Duration
	for i := range b.steps {
		b.steps[i].length = load.Steps[i].For
		end += load.Steps[i].For
		b.ends = append(b.ends, end)
	}
	return b
}

func (b *backlogs) add(due, end time.Duration) {
	b.whole.add(due, end)
	if i := sort.Search(len(b.ends), func(i int) bool { return b.ends[i] > due }); i < len(b.ends) {
		from := b.ends[i] - b.steps[i].length
		b.steps[i].add(due-from, end-from)
	}
}

// growth returns the steepest trend.
func (b *backlogs) growth() float64 {
	growth := b.whole.growth()
	for i := range b.steps {
		growth = max(growth, b.steps[i].trend(0))
	}
	return growth
}
