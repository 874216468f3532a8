package report

import (
	"math"
	"slices"
)

// The shares of the normal trials that a degradation may turn into hits.  The trials of failures are
// single calls, which can be so many that a small share is significant.
var (
	risesOfSymptoms = []float64{0.1, 0.25, 0.5, 0.75, 0.95}
	risesOfFailures = append([]float64{0.001, 0.005, 0.025}, risesOfSymptoms...)
)

// stretchSearch finds runs of intervals that have more hits than is normal.
type stretchSearch struct {
	normal        tally
	rises         []float64
	isSignificant func(stretch tally) bool
}

// find returns the intervals with hits of each significant stretch.  It tests the most conspicuous stretch,
// and if that is significant, the intervals before it and after it in the same way.  results has the tally
// of each interval.
func (s stretchSearch) find(intervals []Interval, results []tally) [][]Interval {
	from, to := s.mostConspicuous(results)
	if !s.isSignificant(sumOf(results[from:to])) {
		return nil
	}
	var stretch []Interval
	for i := from; i < to; i++ {
		if results[i].hits > 0 {
			stretch = append(stretch, intervals[i])
		}
	}
	return slices.Concat(s.find(intervals[:from], results[:from]), [][]Interval{stretch}, s.find(intervals[to:], results[to:]))
}

// mostConspicuous returns the bounds of the stretch whose hits are the least likely to be normal.  For
// each of some raised shares of hits it runs a CUSUM, which adds up the log-likelihood ratio and starts
// anew when that is negative.
func (s stretchSearch) mostConspicuous(results []tally) (from, to int) {
	usual := (s.normal.hits + 1) / (s.normal.trials + 2) // Laplace's estimate, which is never 0 or 1
	best := 0.0
	for _, rise := range s.rises {
		raised := usual + rise*(1-usual)
		hitScore, missScore := math.Log(raised/usual), math.Log(1-rise)
		start, score := 0, 0.0
		for i, t := range results {
			score += t.hits*hitScore + (t.trials-t.hits)*missScore
			if score <= 0 {
				start, score = i+1, 0
			}
			if score > best {
				best, from, to = score, start, i+1
			}
		}
	}
	return from, to
}
