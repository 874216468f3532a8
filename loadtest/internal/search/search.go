// Package search finds the highest rate at which trials pass.
//
// It doubles or halves the rate until one rate passes and another fails, and then bisects.  Trials
// are noisy, and one wrong result would mislead a plain bisection for good.  So the two final bounds
// are repeated until each has two results that agree.  If that overturns one, the search resumes.
package search

import (
	"fmt"
	"math"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

// maxTrials ends a search on a target whose capacity keeps changing.
const maxTrials = 60

// Options configure a search.
type Options struct {
	Start, Min, Max float64 // first, lowest and highest rate
	Precision       float64 // distance of the final bounds, as a fraction of the lower one
}

// Run calls try for one rate after another, and records the trials and the result in s.  After an
// error, s has the trials so far.
func Run(s *report.Search, opts Options, try func(rate float64) (report.Trial, error)) error {
	s.Limit, s.Detail = report.LimitUnfinished, "the search was aborted"
	results := tally{}
	for rate := min(opts.Start, opts.Max); rate > 0; rate = results.next(rate, opts) {
		if len(s.Trials) == maxTrials {
			return fmt.Errorf("no stable result after %d trials: raise --duration or --precision", maxTrials)
		}
		t, err := try(rate)
		if err != nil {
			return err
		}
		s.Trials = append(s.Trials, t)
		results.add(rate, t.OK)
		s.Rate, _ = results.bounds()
	}
	_, high := results.bounds()
	s.Limit, s.Detail = limit(s.Trials, high, opts)
	s.NeededCallers = failureAt(s.Trials, high).Generator.NeededCallers
	return nil
}

// tally counts the results at each rate.
type tally map[float64]struct{ passed, failed int }

func (t tally) add(rate float64, ok bool) {
	n := t[rate]
	if ok {
		n.passed++
	} else {
		n.failed++
	}
	t[rate] = n
}

// bounds returns the lowest failing rate, or +Inf, and the highest passing rate below it, or 0.
func (t tally) bounds() (low, high float64) {
	high = math.Inf(1)
	for rate, n := range t {
		if n.failed > n.passed {
			high = min(high, rate)
		}
	}
	for rate, n := range t {
		if n.passed > n.failed && rate < high {
			low = max(low, rate)
		}
	}
	return low, high
}

// next returns the rate to try after last, or 0 if the search is complete.
func (t tally) next(last float64, opts Options) float64 {
	low, high := t.bounds()
	bounded := !math.IsInf(high, 1)
	switch middle := max(Round((low+high)/2), opts.Min); {
	case t[last].passed == t[last].failed:
		return last
	case !bounded && low < opts.Max:
		return min(Round(2*low), opts.Max)
	case bounded && high > low*(1+opts.Precision) && low < middle && middle < high:
		return middle
	case bounded && t[high].failed < 2:
		return high
	case low > 0 && t[low].passed < 2:
		return low
	}
	return 0
}

// Round returns a rate with at most three significant digits.  From 20 on it is a whole number, and
// from 2 on it has one decimal.
func Round(rate float64) float64 {
	switch {
	case rate < 2:
		return math.Round(rate*100) / 100
	case rate < 20:
		return math.Round(rate*10) / 10
	}
	unit := math.Pow(10, max(math.Floor(math.Log10(rate))-2, 0))
	return math.Round(rate/unit) * unit
}

// Overload returns ascending rates beyond a capacity, up to the given factor and opts.Max.
func Overload(capacity, factor float64, opts Options) []float64 {
	var rates []float64
	for _, step := range []float64{1.25, 1.5, 2, 3, 4, 6, 8, factor} {
		if rate := min(Round(capacity*min(step, factor)), opts.Max); rate > capacity {
			rates = append(rates, rate)
		}
	}
	return slices.Compact(rates)
}
