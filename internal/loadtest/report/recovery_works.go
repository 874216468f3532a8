package report

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// minNormalRuns is how often a task must be answered before the first fault for its normal latency to be known.
const minNormalRuns = 10

// awaitSlowestWork extends each recovery time to that of the workload that was the last to recover.  In the
// sum of all workloads, a slow one hides the outage of a quick one, and a frequent one that of a rare one.
func (r *Report) awaitSlowestWork() {
	if len(r.Works) < 2 {
		return
	}
	for _, w := range r.Works {
		for i, ofWork := range r.recoveryOfWork(w.Name).Faults {
			f := &r.Faults[i]
			switch {
			case ofWork.RecoveryMS == nil:
			case *ofWork.RecoveryMS == notRecovered:
				f.RecoveryMS = ofWork.RecoveryMS
				f.Unrecovered = append(f.Unrecovered, w.Name)
			case *f.RecoveryMS != notRecovered && *ofWork.RecoveryMS > *f.RecoveryMS:
				f.RecoveryMS = ofWork.RecoveryMS
			}
		}
	}
}

// isMixWithIntervals reports whether the run has several workloads, each with its part of every interval.
//
// Stored data: reports of earlier releases have no intervals per workload.
func (r *Report) isMixWithIntervals() bool {
	return len(r.Works) > 1 && !slices.ContainsFunc(r.Works, func(w Work) bool { return len(w.Intervals) != len(r.Intervals) })
}

// withoutRareSlowLatencies returns the run without the latencies of the workloads that are rare before the first
// fault, unless they are known to be quick.  The normal service has too few of their calls, so the later ones
// would look like a degradation that never ends.
func (r *Report) withoutRareSlowLatencies() *Report {
	if !r.isMixWithIntervals() {
		return r
	}
	normalIntervals := len(r.intervalsEnding(math.Inf(-1), r.Faults[0].At))
	normalLatency := func(intervals []Interval) Latency {
		var parts []Latency
		for _, v := range intervals[:normalIntervals] {
			parts = append(parts, v.Latency)
		}
		return sumLags(parts)
	}
	slow := slowAbove(normalLatency(r.Intervals).P50)
	kept := slices.DeleteFunc(slices.Clone(r.Works), func(w Work) bool {
		normal := normalLatency(w.Intervals)
		return normal.Count == 0 || (normal.Count < minNormalRuns && normal.P50 > slow)
	})
	if len(kept) == len(r.Works) || len(kept) == 0 {
		return r
	}
	part := *r
	part.Intervals = slices.Clone(r.Intervals)
	for i := range part.Intervals {
		var parts []Latency
		for _, w := range kept {
			parts = append(parts, w.Intervals[i].Latency)
		}
		part.Intervals[i].Latency = sumLags(parts)
	}
	return &part
}

// recoveryOfWork returns the report of one workload, with its own recovery times.  The times are
// nil if the workload ran too rarely before the first fault, unless it never succeeded again.
func (r *Report) recoveryOfWork(name string) *Report {
	part := r.ofWork(name)
	if part == r || len(r.Faults) == 0 {
		return part
	}
	if part.isTooRare() {
		part.forgetRecovery()
		part.noteFinalFailures()
		return part
	}
	share := float64(part.Total.ended()) / float64(max(r.Total.ended(), 1))
	part.Load.Steps = slices.Clone(r.Load.Steps)
	for i := range part.Load.Steps {
		part.Load.Steps[i].Rate *= share
	}
	part.measureRecovery(true)
	return part
}

// isTooRare reports whether too few calls were answered before the first fault to know their normal latency.
func (r *Report) isTooRare() bool {
	good, _ := r.callsBeforeFaults()
	return good < minNormalRuns
}

func (r *Report) callsBeforeFaults() (good, failed int64) {
	for _, v := range r.intervalsEnding(math.Inf(-1), r.Faults[0].At) {
		good += v.Good
		failed += v.Failed()
	}
	return good, failed
}

// noteFinalFailures looks for failed calls that no answer has followed, and marks the last fault before them
// as not recovered.  They count together, since a few calls in each interval may all fail by chance.
func (r *Report) noteFinalFailures() {
	var failures, since float64
	for _, v := range slices.Backward(r.Intervals) {
		if v.Good > 0 {
			break
		}
		if v.Failed() > 0 {
			failures += float64(v.Failed())
			since = v.To
		}
	}
	good, failed := r.callsBeforeFaults()
	normalErrorRate := float64(failed) / float64(max(good+failed, 1))
	if likely(failures, failures, normalErrorRate) {
		return
	}
	for i, f := range slices.Backward(r.Faults) {
		if f.At < since {
			r.Faults[i].RecoveryMS = new(notRecovered)
			return
		}
	}
}

// noteOnRareWorks names the workloads of a mix whose delays the recovery times may miss.  It is empty if
// there are none.
func (r *Report) noteOnRareWorks() string {
	var rare []string
	for _, w := range r.Works {
		if len(w.Intervals) > 0 && r.ofWork(w.Name).isTooRare() {
			rare = append(rare, w.Name)
		}
	}
	if len(rare) == 0 {
		return ""
	}
	return fmt.Sprintf("The recovery times may miss delays of %s, with fewer than %d answers before the first fault. Inject it later, or raise the rate.",
		strings.Join(rare, ", "), minNormalRuns)
}
