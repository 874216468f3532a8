package report

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// The times of [Report.MeasureRecovery], in seconds.
const (
	stableSeconds = 1
	inFlight      = 0.05 // a fault also delays calls that began just before it
	onsetSeconds  = 0.2  // a degradation that begins this soon after a fault is its effect
	onsetCalls    = 2    // at a low rate, the onset lasts for this many calls
)

// notRecovered is the RecoveryMS of a fault whose effect lasted to the end of the run.
const notRecovered = -1.0

// MeasureRecovery sets the RecoveryMS of each fault: the time from its injection until the end of the
// last degradation that belongs to it.  Its resolution is one interval.
//
// The calls before the first fault define what is normal; without a successful one, recovery is not
// measured.  Three kinds of degradation belong to a fault:
//
//   - Failed calls that the normal error rate does not explain, in one interval or over a stretch, up to the next fault.
//   - A stretch of a second or more with under half of the normal throughput, or with a p50, p90 or p99
//     over 1.5 times the normal one.  It must be significant at the 1 % level, and begin before the fault
//     is healed and has settled, since a restarted server may be cold.
//   - A shorter stretch, or a single call or gap over twice as long as any normal one.  Noise does that
//     too, so it must begin with the fault, or within a second of another degradation that belongs to it.
//
// An open loop counts latency from when a call was due, so service is degraded until the backlog is gone.
// Service has recovered only if a call was answered normally after the last degradation, and from a spike
// only if the load then went on for a second.  The workloads of a mix are also measured one by one, and the longest
// time counts.  For a rollout or rollback, the time is that of its longest degradation.
func (r *Report) MeasureRecovery() { r.measureRecovery(false) }

func (r *Report) measureRecovery(isPartOfMix bool) {
	if len(r.Faults) == 0 {
		return
	}
	r.forgetRecovery()
	sum := r.withoutRareSlowLatencies()
	normal, known := sum.normalService()
	if !known {
		return
	}
	normal.isSumOfMix = r.isMixWithIntervals()
	normal.isDrawnAtRandom = isPartOfMix
	degraded := sum.degradations(normal)
	for i, f := range r.Faults {
		r.Faults[i].RecoveryMS = new(sum.recovery(f, degraded, normal))
	}
	r.noteFinalFailures()
	r.awaitSlowestWork()
}

func (r *Report) forgetRecovery() {
	for i := range r.Faults {
		r.Faults[i].RecoveryMS, r.Faults[i].Unrecovered = nil, nil
	}
}

// nextNormalAnswer returns the start of the first interval after a time that has a successful call and no
// degradation.  It is +Inf if there is none.
func (r *Report) nextNormalAnswer(after float64, degraded []degradation) float64 {
	byEnd := func(d degradation, at float64) int { return cmp.Compare(d.ended, at) }
	for _, v := range r.intervalsEnding(after, math.Inf(1)) {
		_, isDegraded := slices.BinarySearchFunc(degraded, v.To, byEnd)
		if v.Good > 0 && !isDegraded {
			return v.From
		}
	}
	return math.Inf(1)
}

// degradations returns the degradations after the first fault, ordered by their ends.
func (r *Report) degradations(normal normalService) []degradation {
	found := slices.Concat(normal.extremes(r.Intervals[len(normal.intervals):]), normal.silences(r.Intervals))
	// Each fault's time is searched alone, or the effects of two would form one stretch.
	bounds := []float64{math.Inf(1)}
	for _, f := range r.Faults {
		bounds = append(bounds, f.At)
	}
	slices.Sort(bounds)
	var previous []degradation // the failures in the time of the previous fault
	for i, from := range bounds[:len(bounds)-1] {
		intervals := r.intervalsEnding(from, bounds[i+1])
		found = append(found, normal.stretches(intervals)...)
		failures := normal.failingStretches(intervals)
		found = append(found, failures...)
		// But a harmless fault may split a stretch into parts that have too few calls.
		if i > 0 && (len(previous) == 0 || len(failures) == 0) {
			found = append(found, normal.failingStretches(r.intervalsEnding(bounds[i-1], bounds[i+1]))...)
		}
		previous = failures
	}
	slices.SortStableFunc(found, func(a, b degradation) int { return cmp.Compare(a.ended, b.ended) })
	return found
}

// recovery follows the chain of degradations that starts at a fault.
func (r *Report) recovery(f Fault, degraded []degradation, normal normalService) float64 {
	injected, over := f.injected(), f.over()
	next := math.Inf(1) // from this time on, a degradation may belong to a later fault
	for _, other := range r.Faults {
		if other.At-inFlight > f.At && other.At >= over {
			next = min(next, other.At-inFlight)
		}
	}
	settled := min(over+max(r.Load.SettleS, stableSeconds), next)
	earliest := f.At - inFlight - normal.latency.P90/1e6 // calls that began earlier were already late at the fault
	longWait := max(stableSeconds, normal.gapLimit/1e3)
	start, end := f.At, f.At
	var longest float64
	var isStray bool // the last degradation is a short one after a second of normal service
	linkedUntil := min(injected+normal.onset(f.At), next)
	// A rare task is degraded until its next normal answer, however long it does not run.
	answered := min(r.nextNormalAnswer(f.At, degraded), next)
	for _, d := range degraded {
		belongs := d.began < linkedUntil
		switch d.evidence {
		case failing: // clients avoid a failing member, so its errors may be seconds apart
			belongs = belongs || d.began < settled || d.ended <= next
		case lasting:
			belongs = belongs || d.began < settled
		case brief:
			// A call that was late before the fault counts only if it also waited long after it.
			belongs = belongs && (d.began >= earliest || d.ended-f.At > longWait)
		}
		precedesAnswer := earliest <= d.began && d.began < answered
		belongs = belongs || precedesAnswer
		if belongs && d.ended > end {
			// A rollout hits again with each step, so the normal time between its degradations does not count.
			followsNormalService := d.began >= answered && (end == f.At || d.began >= end+stableSeconds)
			if f.isRolling() && followsNormalService && end < injected {
				start = max(f.At, min(d.began, injected))
			}
			// Nor is a fault without a visible effect charged for the time until another one hits.  From then
			// on nobody can tell which fault is to blame, so the clock keeps running.
			hasHadNoEffect := end == f.At
			if followsNormalService && hasHadNoEffect && r.isHitOfOther(f, d, normal) {
				start = max(start, d.began)
			}
			isStray = d.evidence != lasting && d.began >= end+stableSeconds
			end = d.ended
			longest = max(longest, end-start)
			answered = r.nextNormalAnswer(end, degraded)
			linkedUntil = max(linkedUntil, r.stableAt(end))
		}
	}
	lastChance := min(r.Total.To, r.Load.DurationS)
	if f.isSpike() && !isStray { // the load goes on for long enough, so a few lucky calls at its end need not decide
		lastChance -= stableSeconds
	}
	lastedToTheEnd := end >= lastChance || math.IsInf(answered, 1)
	if end > f.At && lastedToTheEnd {
		return notRecovered
	}
	return math.Round(longest * 1e3)
}

// isHitOfOther reports whether a degradation begins while another fault than f is being injected.
func (r *Report) isHitOfOther(f Fault, d degradation, normal normalService) bool {
	return slices.ContainsFunc(r.Faults, func(other Fault) bool {
		isSame := other.Spec == f.Spec && other.Round == f.Round
		return !isSame && other.At < d.ended && d.began < other.injected()+normal.onset(other.At)
	})
}

func (f Fault) isRolling() bool {
	return strings.HasPrefix(f.Spec, "rollout:") || strings.HasPrefix(f.Spec, "rollback:")
}

// onset returns how soon after a fault a call must begin for its delay to be the fault's effect.
func (n normalService) onset(at float64) float64 {
	if rate := n.expectedRate(at); rate > 0 {
		return max(onsetSeconds, onsetCalls/rate)
	}
	return onsetSeconds
}

// stableAt returns the time up to which service that is normal at from must stay so.
func (r *Report) stableAt(from float64) float64 {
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
			return 0, "not measured: too few calls succeeded before the first fault"
		case len(f.Unrecovered) > 0:
			return 0, "not recovered from " + f.label() + ": no normal answer followed for " + strings.Join(f.Unrecovered, ", ")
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
