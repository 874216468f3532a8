// Package search finds the highest rate at which trials pass.
//
// It doubles or halves the rate until one rate passes and another fails, and then bisects.  Trials
// are noisy, and one wrong result would mislead a plain bisection for good.  So the two final bounds
// are repeated until each has two results that agree.  If that overturns one, the search resumes.
package search

import (
	"fmt"
	"math"

	"github.com/pyro-cluster/pyro-cluster/loadtest/report"
)

// MinRate is the lowest rate that is tried, in calls per second.
const MinRate = 1

// maxTrials ends a search on a target whose capacity keeps changing.
const maxTrials = 60

// Options configure a search.
type Options struct {
	Start, Max float64 // first and highest rate
	Precision  float64 // distance of the final bounds, as a fraction of the lower one
	Callers    int     // generator's limit of calls in flight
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
	switch middle := round((low + high) / 2); {
	case t[last].passed == t[last].failed:
		return last
	case !bounded && low < opts.Max:
		return min(round(2*low), opts.Max)
	case bounded && high > low*(1+opts.Precision) && low < middle && middle < high:
		return middle
	case bounded && t[high].failed < 2:
		return high
	case low > 0 && t[low].passed < 2:
		return low
	}
	return 0
}

// round returns a whole number with at most three significant digits.
func round(rate float64) float64 {
	unit := math.Pow(10, max(math.Floor(math.Log10(rate))-2, 0))
	return max(math.Round(rate/unit)*unit, MinRate)
}
