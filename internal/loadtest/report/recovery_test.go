package report

import (
	"math/rand/v2"
	"testing"
)

func TestRecovery(t *testing.T) {
	t.Parallel()
	// One character for each 250 ms: normal (.), slow (s), errors (e), no reply (0), or a reply that
	// took 2 s (L).  The faults are injected at 1 s and 4 s.
	for timeline, want := range map[string][2]float64{
		"....................": {0, 0},
		"....00ss............": {1000, 0},
		"....e...........ee..": {250, 500},
		"....s..s............": {1000, 0}, // a relapse
		"....s......s........": {250, 0},  // unrelated noise
		"...........L........": {2000, 0},
		"....ssssssssss..s...": {2500, 250},
		"....sssssssssssss...": {3250, 250},
		"................0000": {0, -1},
		"eeeeeeeeeeeeeeeeeeee": {0, 0},
	} {
		r := &Report{Schema: Schema, Load: Load{DurationS: 5}, Total: Phase{To: 5}, Phases: []Phase{{To: 5}}, Faults: []Fault{{At: 1}, {At: 4}}}
		for i, c := range timeline {
			r.Intervals = append(r.Intervals, Interval{From: float64(i) / 4, To: float64(i+1) / 4, Counts: map[rune]Counts{
				'.': {Good: 100},
				's': {Good: 100, Latency: Latency{P99: 50e3, Max: 50e3}},
				'e': {Good: 99, Errors: map[string]int64{"failed": 1}},
				'L': {Good: 100, GapMS: 2000},
			}[c]})
		}
		r.MeasureRecovery()
		if got := [2]float64{*r.Faults[0].RecoveryMS, *r.Faults[1].RecoveryMS}; got != want {
			t.Errorf("%s: got %v ms, want %v", timeline, got, want)
		}
		written(t, r) // accepts -1
		slo, _ := ParseSLO("recovery<=1s")
		if got := slo.Judge(r)[0]; got.OK != (want[0] <= 1000 && want[1] >= 0) {
			t.Errorf("%s: got %+v", timeline, got)
		}
		r.Faults[0].At = 0
		if r.MeasureRecovery(); r.Faults[0].RecoveryMS != nil || slo.Judge(r)[0].OK {
			t.Errorf("%s: recovery is measured without a call before the fault", timeline)
		}
	}
}

// A restarted server may fail although service was normal while it was down.
func TestRecoveryAfterHealing(t *testing.T) {
	t.Parallel()
	// One character for each 500 ms, as above.  The fault lasts from 1 s to 4 s, and settles until 6 s.
	for timeline, want := range map[string]float64{
		"..e.................": 500,
		"..e.....eeeeee......": 6000,
		"...........eee......": 6000,
		"...........s........": 0, // a hiccup does not make the healthy seconds before it count
		"......ssssss........": 5000,
		"..e...........e.....": 6500,
		"..e...........s.....": 500, // unrelated noise
	} {
		r := &Report{Load: Load{DurationS: 10, SettleS: 2}, Total: Phase{To: 10}, Faults: []Fault{{At: 1, Healed: 4}}}
		for i, c := range timeline {
			v := Interval{From: float64(i) / 2, To: float64(i+1) / 2, Good: 100}
			switch c {
			case 'e':
				v.Errors = map[string]int64{"failed": 1}
			case 's':
				v.Latency = Latency{P50: 50e3, P99: 50e3, Max: 50e3}
			}
			r.Intervals = append(r.Intervals, v)
		}
		if r.MeasureRecovery(); *r.Faults[0].RecoveryMS != want {
			t.Errorf("%s: got %v ms, want %v", timeline, *r.Faults[0].RecoveryMS, want)
		}
	}
}

// No single interval expects enough replies of a slow method, and its latency does not double.
func TestRecoveryOfASlowMethod(t *testing.T) {
	t.Parallel()
	for outage, want := range map[int]float64{0: 0, 27: 2900} {
		r := &Report{Schema: Schema, Load: Load{DurationS: 20}, Total: Phase{To: 20}, Faults: []Fault{{At: 6}}}
		for i := range 200 {
			v := Interval{From: float64(i) / 10, To: float64(i+1) / 10}
			if i%3 == 2 && (i < 60 || i >= 60+outage) {
				v.Counts = Counts{Good: 1, GapMS: 3000, Latency: Latency{Count: 1, P50: 3e6, P90: 3e6, P99: 3e6, Max: 3e6}}
			}
			r.Intervals = append(r.Intervals, v)
		}
		if r.MeasureRecovery(); *r.Faults[0].RecoveryMS != want {
			t.Errorf("%d intervals of outage: got %v ms, want %v", outage, *r.Faults[0].RecoveryMS, want)
		}
	}
}

// The time that a rollout needs is no time without service.
func TestRecoveryFromARollout(t *testing.T) {
	t.Parallel()
	// One character for each 500 ms, as above.  The rollout lasts from 1 s to 7 s.
	for timeline, want := range map[string]float64{
		"....................": 0,
		"............e.......": 500,
		"...eee......e.......": 1500,
		"...e.....e.e........": 1500,
		"............eeeee...": 2500,
		"...e.............e..": 2000, // counted from the end of the rollout
		"............eeeeeeee": -1,
	} {
		rollout := Fault{Spec: "rollout:bank@1s", At: 1, TookMS: 6000, Healed: -1}
		r := &Report{Load: Load{DurationS: 10}, Total: Phase{To: 10}, Faults: []Fault{rollout}}
		for i, c := range timeline {
			v := Interval{From: float64(i) / 2, To: float64(i+1) / 2, Good: 100}
			if c == 'e' {
				v.Errors = map[string]int64{"failed": 1}
			}
			r.Intervals = append(r.Intervals, v)
		}
		r.MeasureRecovery()
		if got := *r.Faults[0].RecoveryMS; got != want {
			t.Errorf("%s: got %v ms, want %v", timeline, got, want)
		}
	}
}

// failingRun has 10 s before its fault and 20 s after it, in which calls fail with the given probabilities.
func failingRun(rng *rand.Rand, callsPerInterval int, before, after float64) *Report {
	r := &Report{
		Load:   Load{DurationS: 30, Steps: []Step{{Rate: 10 * float64(callsPerInterval), ForS: 30}}},
		Total:  Phase{To: 30},
		Faults: []Fault{{At: 10, Healed: 12}},
	}
	for i := range 300 {
		v := Interval{From: float64(i) / 10, To: float64(i+1) / 10, Counts: withFailures(0)}
		chance := before
		if i >= 100 {
			chance = after
		}
		for range callsPerInterval {
			if rng.Float64() < chance {
				v.Errors["failed"]++
			} else {
				v.Good++
			}
		}
		r.Intervals = append(r.Intervals, v)
	}
	r.Intervals[0].Errors["failed"] = max(1, r.Intervals[0].Failed()) // without any, each later one would count
	return r
}

func TestRecoveryAmidFailures(t *testing.T) {
	t.Parallel()
	const runs = 100
	for _, tt := range []struct {
		callsPerInterval int
		before, after    float64
	}{
		{1, 0, 0.25}, {2, 0, 0.15}, {2, 0.02, 0.3}, {100, 0, 0.005},
		{1, 0.02, 0.02}, {2, 0.03, 0.03}, {2, 0.2, 0.2}, {100, 0.0005, 0.0005}, {100, 0.05, 0.05},
	} {
		rng, wrong := rand.New(rand.NewPCG(1, 2)), 0
		for range runs {
			r := failingRun(rng, tt.callsPerInterval, tt.before, tt.after)
			r.MeasureRecovery()
			if judged(t, r, "recovery<2s")[0].OK != (tt.before == tt.after) {
				wrong++
			}
		}
		t.Logf("%+v: %d of %d verdicts are wrong", tt, wrong, runs)
		if wrong > runs/20 {
			t.Fail()
		}
	}
}
