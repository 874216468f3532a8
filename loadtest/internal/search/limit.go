package search

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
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
	failed := failureAt(trials, high)
	missed := fmt.Sprintf("missed at %s calls/s (%s)", Format(high), strings.Join(failed.Missed, ", "))
	g := failed.Generator
	switch {
	case g.Saturated:
		return report.LimitGenerator, missed + ": raise --processes if cores are idle, and otherwise use a machine that has idle ones"
	case g.CPUFrac >= saturated:
		return report.LimitGenerator, fmt.Sprintf("%s, where the generator used %.0f%% of its CPUs: run it on a larger machine", missed, 100*g.CPUFrac)
	case failed.Failed == 0 && g.Lag.P99 > failed.Latency.P99/2:
		return report.LimitGenerator, missed + ", where the generator's scheduling lag was over half of the p99: run it on an idle machine"
	case g.Waited == 0:
		return report.LimitSLO, missed
	}

	missed += fmt.Sprintf(", where %d of %d calls waited for a free caller: raise --callers from %d to %d%s",
		g.Waited, g.Due, failed.Callers, g.NeededCallers, g.CallersProviso())
	// An overloaded target occupies all callers too.  So they are the limit only if the target kept up, or if
	// by Little's law they would be too few even without a queue.
	targetKeptUp := g.Kept && g.GrowingWork == "" && failed.Failed == 0
	areTooFew := high*unloadedMean(trials) >= saturated*float64(failed.Callers)
	if targetKeptUp || areTooFew {
		return report.LimitGenerator, missed
	}
	return report.LimitSLO, missed
}

// failureAt returns a trial that has failed at a rate.  It prefers a trial in which the generator
// was saturated.
func failureAt(trials []report.Trial, rate float64) report.Trial {
	var failed report.Trial
	for _, t := range trials {
		if t.Rate == rate && !t.OK && !failed.Generator.Saturated {
			failed = t
		}
	}
	return failed
}

// unloadedMean returns the lowest mean latency of a passing trial in seconds, or 0 if none has passed.
func unloadedMean(trials []report.Trial) float64 {
	var micros float64
	for _, t := range trials {
		if t.OK && (micros == 0 || t.Latency.Mean < micros) {
			micros = t.Latency.Mean
		}
	}
	return micros / 1e6
}
