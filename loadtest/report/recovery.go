package report

import (
	"math"
	"slices"
)

// The thresholds of [Report.MeasureRecovery].
const (
	degradedFactor = 2
	p99SlackMicros = 10_000 // scheduling noise that does not count as degradation
	gapSlackMillis = 100
	stableSeconds  = 1
	minExpected    = 4 // calls that an interval must expect for its throughput to count
)

// MeasureRecovery sets the RecoveryMS of each fault: the time from its injection until service is
// normal again for a second, or up to the next fault or the end of the run.  Its resolution is one
// interval.
//
// The intervals before the first fault define what is normal; without a successful call in them,
// recovery is not measured.  An interval is degraded if its p99, longest gap or error rate is over
// twice the normal one, or its throughput under half.  An open loop counts latency from when a call
// was due, so intervals stay degraded until the backlog is gone.
func (r *Report) MeasureRecovery() {
	limits, known := r.normalLimits()
	degraded := slices.DeleteFunc(slices.Clone(r.Intervals), func(v Interval) bool { return limits.hold(v, r.Load) })
	for i, f := range r.Faults {
		r.Faults[i].RecoveryMS = nil
		if known {
			r.Faults[i].RecoveryMS = new(r.recovery(f, degraded))
		}
	}
}

// serviceLimits separate normal intervals from degraded ones.
type serviceLimits struct {
	p99Micros, gapMillis, errorRate float64
	closedRate                      float64 // normal throughput of a closed loop
}

func (r *Report) normalLimits() (limits serviceLimits, known bool) {
	var p99s, gaps []float64
	var good, failed, length float64
	for _, v := range r.Intervals {
		if len(r.Faults) == 0 || v.To > r.Faults[0].At {
			break
		}
		good, failed, length = good+float64(v.Good), failed+float64(v.Failed()), v.To
		if v.Good > 0 {
			p99s, gaps = append(p99s, v.Latency.P99), append(gaps, v.GapMS)
		}
	}
	if good == 0 {
		return limits, false
	}
	limit := func(values []float64, slack float64) float64 {
		slices.Sort(values)
		normal := quantile(values, 0.9) // not the maximum, which one outlier would set
		return max(normal*degradedFactor, normal+slack)
	}
	return serviceLimits{
		p99Micros: limit(p99s, p99SlackMicros), gapMillis: limit(gaps, gapSlackMillis),
		errorRate: degradedFactor * failed / (good + failed), closedRate: good / length,
	}, true
}

func (l serviceLimits) hold(v Interval, load Load) bool {
	rate := l.closedRate
	if offered := load.asked((v.From + v.To) / 2); offered != nil {
		rate = *offered
	}
	length := min(v.To, load.DurationS) - v.From
	// A new phase can cut off a sliver, in which no call needs to end.
	starved := length*1e6 > l.p99Micros && rate*length >= minExpected && float64(v.Good) < rate*length/degradedFactor
	return !starved && v.Latency.P99 <= l.p99Micros && v.GapMS <= l.gapMillis && float64(v.Failed()) <= l.errorRate*float64(v.ended())
}

// recovery follows the chain of degraded intervals that starts at a fault.
func (r *Report) recovery(f Fault, degraded []Interval) float64 {
	end, injected := f.At, f.At+f.TookMS/1e3
	stable := r.stableAt(injected)
	for _, v := range degraded {
		// A call is recorded when it ends, so the degradation began when its caller began to wait.
		if began := min(v.From, v.To-v.GapMS/1e3); v.To > end && began < stable {
			end, stable = v.To, r.stableAt(max(v.To, injected))
		}
	}
	if end > f.At && end >= min(r.Total.To, r.Load.DurationS) {
		return -1
	}
	return math.Round((end - f.At) * 1e3)
}

// stableAt returns the time up to which service that is normal at from must stay so.
func (r *Report) stableAt(from float64) float64 {
	const inFlight = 0.05 // seconds; a fault also delays calls that began just before it
	for _, next := range r.Faults {
		if at := next.At - inFlight; at > from {
			return min(at, from+stableSeconds)
		}
	}
	return from + stableSeconds
}

// slowestRecovery returns the longest recovery time in microseconds, or why there is none.
func (r *Report) slowestRecovery() (us float64, unknown string) {
	if len(r.Faults) == 0 {
		return 0, "no fault was injected"
	}
	for _, f := range r.Faults {
		switch {
		case f.RecoveryMS == nil:
			return 0, "not measured: no call succeeded before the first fault"
		case *f.RecoveryMS < 0:
			return 0, "not recovered from " + f.label()
		}
		us = max(us, *f.RecoveryMS*1e3)
	}
	return us, ""
}

func (f Fault) recoveryCell() string {
	switch {
	case f.RecoveryMS == nil:
		return "-"
	case *f.RecoveryMS < 0:
		return "not recovered"
	}
	return formatMillis(*f.RecoveryMS)
}
