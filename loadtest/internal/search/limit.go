package search

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/loadtest/report"
)

// saturated is the utilization from which the generator's CPUs or callers count as the bottleneck.
const saturated = 0.85

// Format returns a rate with all its digits, and no exponent.
func Format(rate float64) string { return strconv.FormatFloat(rate, 'f', -1, 64) }

// limit explains why the trials at the rate high failed.
func limit(trials []report.Trial, high float64, opts Options) (report.Limit, string) {
	if math.IsInf(high, 1) {
		return report.LimitMaxRate, fmt.Sprintf("the SLO holds at %s calls/s, the highest rate allowed", Format(opts.Max))
	}
	var failed report.Trial
	var unloaded float64 // lowest p50 of a passing trial, in microseconds
	for _, t := range trials {
		// If only one of the repeated trials found the generator saturated, that one tells.
		if t.Rate == high && !t.OK && !failed.Generator.Saturated {
			failed = t
		}
		if t.OK && (unloaded == 0 || t.Latency.P50 < unloaded) {
			unloaded = t.Latency.P50
		}
	}
	missed := fmt.Sprintf("missed at %s calls/s (%s)", Format(high), strings.Join(failed.Missed, ", "))
	// Little's law.  An overloaded target occupies all callers too, so this takes the latency without
	// queueing.
	inFlight := high * unloaded / 1e6
	switch g := failed.Generator; {
	case g.Saturated:
		return report.LimitGenerator, missed + ": raise --processes if cores are idle, and otherwise use a machine that has idle ones"
	case g.CPUFrac >= saturated:
		return report.LimitGenerator, fmt.Sprintf("%s, where the generator used %.0f%% of its CPUs: run it on a larger machine", missed, 100*g.CPUFrac)
	case inFlight >= saturated*float64(opts.Callers):
		return report.LimitGenerator, fmt.Sprintf("%s, which needs %.0f calls in flight, and --callers is %d: raise it", missed, math.Ceil(inFlight), opts.Callers)
	case failed.Failed == 0 && g.Lag.P99 > failed.Latency.P99/2:
		return report.LimitGenerator, missed + ", where the generator's scheduling lag was over half of the p99: run it on an idle machine"
	}
	return report.LimitSLO, missed
}
