package report

import (
	"encoding/json"
	"math"
	"slices"
	"testing"
)

// plotted returns the series that the page of a report draws.
func plotted(t *testing.T, r *Report) timeSeries {
	t.Helper()
	_, data, _ := parts(t, html(t, r))
	var p plots
	if err := json.Unmarshal([]byte(data), &p); err != nil {
		t.Fatal(err)
	}
	return p.Series
}

// steady is a run of 30 s with intervals of 100 ms, and failed calls in its second phase.
func steady(rate float64) *Report {
	r := simulation{
		seed: 1, rate: rate, interval: 0.1,
		stages: []stage{{name: "before", length: 10.5}, {name: "during kill:replica", length: 4.5, failing: 0.3}, {name: "after kill:replica", length: 15}},
	}.report()
	r.Load.Mode, r.Load.Steps = "open", []Step{{Rate: rate, ForS: 30}}
	return r
}

func TestPlotsJoinIntervalsWithFewCalls(t *testing.T) {
	t.Parallel()
	r := steady(20)
	s := plotted(t, r)
	if len(s.At) < 20 || len(s.At) > 35 {
		t.Errorf("600 calls have %d points, want about 20 calls in each", len(s.At))
	}
	var slowest float64
	for i, at := range s.At {
		slowest = max(slowest, *s.Max[i])
		if isDuring := at > 10.5 && at < 15; !isDuring && (s.Failed[i] > 0 || math.Abs(s.Rate[i]-20) > 5) {
			t.Errorf("at %v s: %v successful and %v failed calls a second, want about 20 and none", at, s.Rate[i], s.Failed[i])
		}
	}
	if slowest != r.Total.Latency.Max {
		t.Errorf("the slowest call in the plot took %v µs, want %v", slowest, r.Total.Latency.Max)
	}
	if len(s.Fails) != len(r.Intervals) {
		t.Errorf("the errors have %d bars, want one for each of %d intervals", len(s.Fails), len(r.Intervals))
	}
}

func TestPlotsKeepAnOutageAtAHighRate(t *testing.T) {
	t.Parallel()
	for _, steps := range [][]Step{{{Rate: 500, ForS: 30}}, nil} {
		r := steady(500)
		r.Load.Steps = steps
		for i := 50; i < 55; i++ {
			r.Intervals[i].Rate, r.Intervals[i].Counts = 0, Counts{}
		}
		s := plotted(t, r)
		if len(s.At) != len(r.Intervals) || slices.Max(s.Rate[50:55]) > 0 {
			t.Errorf("steps %v: %d points for %d intervals, with the rates %v in the outage", steps, len(s.At), len(r.Intervals), s.Rate[50:55])
		}
	}
}
