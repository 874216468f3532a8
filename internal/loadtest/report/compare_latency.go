package report

import (
	"fmt"
	"math"
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const (
	// minCallsAbove is the number of calls that must lie above a quantile for it to have an upper
	// confidence bound.  So a p99 needs 400 calls.
	minCallsAbove = 4
	// boundSigmas gives confidence bounds of 95 % on each side.
	boundSigmas = 1.645
)

// distribution has the latencies of a phase, in nanoseconds.
type distribution struct {
	all   *hdrhistogram.PackedHistogram   // nil if no call has a latency
	spans []*hdrhistogram.PackedHistogram // one histogram for each span with such a call
}

// distributionOf merges the histograms of the intervals.
func distributionOf(spans [][]Interval) (distribution, error) {
	var d distribution
	for _, span := range spans {
		var sum *hdrhistogram.PackedHistogram
		for _, v := range span {
			h, err := v.Latency.Decode()
			if err != nil {
				return d, err
			}
			sum = mergedInto(sum, h)
		}
		if sum != nil {
			d.spans = append(d.spans, sum)
			d.all = mergedInto(d.all, sum)
		}
	}
	return d, nil
}

// mergedInto adds h to sum, and returns the result.  Either may be nil.
func mergedInto(sum, h *hdrhistogram.PackedHistogram) *hdrhistogram.PackedHistogram {
	switch {
	case h == nil:
	case sum == nil:
		sum = h.Clone()
	default:
		sum.Merge(h)
	}
	return sum
}

func (d distribution) calls() float64 {
	if d.all == nil {
		return 0
	}
	return float64(d.all.TotalCount())
}

func (d distribution) quantile(q float64) float64 {
	return float64(d.all.ValueAtPercentile(100 * min(max(q, 1/d.calls()), 1)))
}

// above counts, for each span, the calls that took longer than a limit.
func (d distribution) above(limit float64) []tally {
	counts := make([]tally, len(d.spans))
	for i, h := range d.spans {
		counts[i] = callsAbove(h, limit)
	}
	return counts
}

// callsAbove counts the calls that took longer than a limit, in nanoseconds.
func callsAbove(h *hdrhistogram.PackedHistogram, limit float64) tally {
	count := tally{trials: float64(h.TotalCount())}
	for nanos, n := range h.ForEachBucket {
		if float64(nanos) > limit {
			count.hits += float64(n)
		}
	}
	return count
}

// bounds returns the confidence bounds of a quantile, which are the latencies at the ranks that it may
// have by chance.  If the calls are too few for an upper bound, high is the slowest and bounded is false.
func (d distribution) bounds(q float64) (low, high float64, bounded bool) {
	independentCalls := d.calls() / burstSize(d.above(d.quantile(q)))
	radius := boundSigmas*math.Sqrt(q*(1-q)/independentCalls) + 0.5/d.calls()
	return d.quantile(q - radius), d.quantile(q + radius), q+radius <= 1
}

// exceeds reports whether a quantile of d is significantly more than factor times that of other.
//
// If it were exactly that, d would have the same share of calls above factor times a limit as other has
// above the limit.  Two limits are tested.  The quantile of other finds a distribution that has moved,
// and the point midway between the two quantiles finds a new group of slow calls.
func (d distribution) exceeds(other distribution, q, factor float64) bool {
	low, high := other.quantile(q), d.quantile(q)/factor
	if high <= low {
		return false
	}
	limits := []float64{low, math.Sqrt(low * high)}
	level := significance / 2 / float64(len(limits)) // the other half is for the opposite direction
	return slices.ContainsFunc(limits, func(limit float64) bool {
		own, others := d.above(limit*factor), other.above(limit)
		burst := burstSize(own, others)
		return sumOf(own).dividedBy(burst).chanceOfExcess(sumOf(others).dividedBy(burst)) <= level
	})
}

// quantileFigures are the figures that are quantiles of a phase's latency.
var quantileFigures = map[string]float64{"p50": 0.5, "p99": 0.99}

// compareQuantiles sets the verdict of d, which holds a latency quantile of two runs.
func compareQuantiles(d Difference, a, b distribution) Difference {
	q, margin := quantileFigures[d.Figure], margin(d.Figure)
	if tooFew := tooFewCalls(q, a, b); tooFew != "" {
		d.Verdict, d.Reason = NotKnown, tooFew
		return d
	}
	lowA, highA, boundedA := a.bounds(q)
	lowB, highB, boundedB := b.bounds(q)
	d.SpreadA, d.SpreadB = (highA-lowA)/nanosPerMicro, (highB-lowB)/nanosPerMicro
	boundsAreClose := boundedA && boundedB && highB <= margin*lowA && highA <= margin*lowB
	switch {
	case b.exceeds(a, q, margin):
		d.Verdict = Worse
	case a.exceeds(b, q, margin):
		d.Verdict = Better
	case boundsAreClose && d.isWithinMargin():
		d.Verdict = Same
	default:
		d.Verdict = Inconclusive
	}
	return d
}

// tooFewCalls returns why a quantile of two sides cannot be compared, or "".
func tooFewCalls(q float64, a, b distribution) string {
	needed := math.Round(minCallsAbove / (1 - q))
	side, calls := "A", a.calls()
	if b.calls() < calls {
		side, calls = "B", b.calls()
	}
	if calls >= needed {
		return ""
	}
	return fmt.Sprintf("%s has %.0f of at least %.0f calls", side, calls, needed)
}
