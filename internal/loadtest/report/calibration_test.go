package report

import (
	"fmt"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// The tests in this file calibrate the verdicts on simulated services with a noisy tail.  With -v they
// log how often each verdict came.

// calibrationRuns is the number of seeded runs behind each rate of errors.
const calibrationRuns = 100

// eachNoisyRun runs a test for each noisy service, under open and closed loops from 10 calls a second up.
func eachNoisyRun(t *testing.T, test func(t *testing.T, run noisyRun)) {
	for _, service := range noisyServices {
		for _, run := range []noisyRun{{rate: 10}, {rate: 50}, {rate: 500}, {callers: 1}, {callers: 8}} {
			if service.busy > 0 && run.rate == 0 {
				continue
			}
			run.noisyService = service
			t.Run(run.String(), func(t *testing.T) {
				t.Parallel()
				test(t, run)
			})
		}
	}
}

func (n noisyRun) String() string {
	if n.rate == 0 {
		return fmt.Sprintf("%s, %d callers", n.name, n.callers)
	}
	return fmt.Sprintf("%s, %v a second", n.name, n.rate)
}

// wantShare checks for how many seeds something happens.
func wantShare(t *testing.T, what string, least, most float64, happens func(seed uint64) bool) {
	t.Helper()
	n := 0
	for seed := range uint64(calibrationRuns) {
		if happens(seed) {
			n++
		}
	}
	t.Logf("calibration: %s in %d of %d runs", what, n, calibrationRuns)
	if share := float64(n) / calibrationRuns; share < least || share > most {
		t.Errorf("%s in %d of %d runs, want %v to %v %%", what, n, calibrationRuns, 100*least, 100*most)
	}
}

// The fault of the calibration, in seconds.
const (
	faultAt     = 5
	faultLength = 4
)

// recoveryOf returns the recovery time of a run with a fault, in seconds.
func recoveryOf(run noisyRun, seed uint64) float64 {
	run.length = faultAt + faultLength + 5
	r := run.report(seed)
	r.Faults = []Fault{{At: faultAt, Healed: faultAt + faultLength}}
	r.MeasureRecovery()
	return *r.Faults[0].RecoveryMS / 1e3
}

func TestCalibrateRecoveryFalseAlarms(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	eachNoisyRun(t, func(t *testing.T, run noisyRun) {
		wantShare(t, "a fault that did nothing has a recovery time", 0, 0.05, func(seed uint64) bool {
			return recoveryOf(run, seed) != 0
		})
	})
}

// An outage is measured also if it begins a while after the fault, and noise does not prolong it.
func TestCalibrateRecoveryFromOutage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	eachNoisyRun(t, func(t *testing.T, run noisyRun) {
		if run.busy > 0 {
			run.busy = 0.05 // the backlog would prolong the outage
		}
		const outage = 2
		errors := make([]float64, calibrationRuns) // in seconds
		for seed := range errors {
			from := float64(faultAt)
			if seed%2 == 1 && run.callers != 1 { // a sole caller's later wait might be one slow call
				from += 1.5
			}
			run.change = func(due, latency float64) float64 {
				if due+latency >= from && due < from+outage {
					return max(latency, from+outage-due)
				}
				return latency
			}
			errors[seed] = recoveryOf(run, uint64(seed)) - (from + outage - faultAt)
		}
		wantShare(t, "the recovery time is shorter than an outage", 0, 0.02, func(seed uint64) bool { return errors[seed] < -0.2 })
		if run.callers != 1 { // to whom a slow call right after the outage is a relapse
			wantShare(t, "the recovery time is over 0.5 s too long", 0, 0.1, func(seed uint64) bool { return errors[seed] > 0.5 })
		}
	})
}

// slowTail multiplies the latencies above a limit, which leaves the median as it is.
func slowTail(above, factor float64) func(due, latency float64) float64 {
	return func(_, latency float64) float64 {
		if latency > above {
			return latency * factor
		}
		return latency
	}
}

var (
	doubled     = slowTail(0, 2)
	doubledTail = slowTail(1.3*typicalLatency, 2)
)

func TestCalibrateRecoveryFindsDoubledP99(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, run := range []noisyRun{
		{noisyService: spikyService, rate: 10, change: doubled},
		{noisyService: paretoService, rate: 10, change: doubled},
		{noisyService: wideService, rate: 50, change: doubled},
		{noisyService: wideService, rate: 200, change: doubledTail},
		{noisyService: spikyService, rate: 500, change: doubledTail},
		{noisyService: paretoService, rate: 2000, change: doubledTail},
	} {
		slower := run.change
		run.change = func(due, latency float64) float64 {
			if due >= faultAt && due < faultAt+faultLength {
				return slower(due, latency)
			}
			return latency
		}
		t.Run(run.String(), func(t *testing.T) {
			t.Parallel()
			wantShare(t, "a doubled p99 delays the recovery", 0.9, 1, func(seed uint64) bool {
				return recoveryOf(run, seed) >= faultLength-1 // the slowest calls may end much later
			})
		})
	}
}

// compareNoisy compares runs of a service with as many runs after a change, which may be nil.
func compareNoisy(t *testing.T, run noisyRun, runs, seed uint64) []Difference {
	t.Helper()
	before := run
	before.change = nil
	var a, b []*Report
	for i := range runs {
		first := 2 * (seed*runs + i)
		a, b = append(a, before.report(first)), append(b, run.report(first+1))
	}
	d, err := CompareRuns(a, b)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestCalibrateCompareFalseAlarms(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	eachNoisyRun(t, func(t *testing.T, run noisyRun) {
		run.length = 10
		wantShare(t, "some figure of the same service is worse", 0, 0.05, func(seed uint64) bool {
			return AnyWorse(compareNoisy(t, run, 1, seed))
		})
		if run.rate == 10 || run.callers == 1 { // where a few calls decide each run's p99
			run.length = 5
			wantShare(t, "with two runs on each side, some figure is worse", 0, 0.05, func(seed uint64) bool {
				return AnyWorse(compareNoisy(t, run, 2, seed))
			})
		}
	})
}

func TestCalibrateCompareFindsDoubledP99(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, run := range []noisyRun{
		{noisyService: wideService, rate: 10, length: 60, change: doubled},
		{noisyService: wideService, rate: 100, length: 10, change: doubledTail},
		{noisyService: spikyService, rate: 100, length: 10, change: doubledTail},
		{noisyService: paretoService, rate: 500, length: 10, change: doubledTail},
	} {
		t.Run(run.String(), func(t *testing.T) {
			t.Parallel()
			wantShare(t, "a doubled p99 is worse", 0.9, 1, func(seed uint64) bool {
				return find(t, compareNoisy(t, run, 1, seed), "run", "p99").Verdict == Worse
			})
		})
	}
}

// A second run of the old version must not hide what one run shows.
func TestCalibrateCompareWithOneRunOnOneSide(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	before := noisyRun{noisyService: paretoService, rate: 50, length: 10}
	after := before
	after.change = slowTail(1.3*typicalLatency, 10)
	isWorse := func(run noisyRun) func(seed uint64) bool {
		return func(seed uint64) bool {
			d, err := CompareRuns([]*Report{before.report(3 * seed), before.report(3*seed + 1)}, []*Report{run.report(3*seed + 2)})
			if err != nil {
				t.Fatal(err)
			}
			return AnyWorse(d)
		}
	}
	wantShare(t, "a tenfold p99 is worse", 0.9, 1, isWorse(after))
	wantShare(t, "the same service is worse", 0, 0.05, isWorse(before))
}

// Where the calls are too few to show a doubled p99, the verdict must not be "same".
func TestCalibrateCompareAdmitsTooFewCalls(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	rare := noisyService{name: "1.5 % slow", latency: withSlowCalls(0.015, times(2))}
	for _, service := range []noisyService{paretoService, rare} {
		for _, rate := range []float64{10, 50} {
			run := noisyRun{noisyService: service, rate: rate, length: 10, change: doubledTail}
			t.Run(run.String(), func(t *testing.T) {
				t.Parallel()
				wantShare(t, "a doubled p99 is the same", 0, 0.05, func(seed uint64) bool {
					return find(t, compareNoisy(t, run, 1, seed), "run", "p99").Verdict == Same
				})
			})
		}
	}
}
