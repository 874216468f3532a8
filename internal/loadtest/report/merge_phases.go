package report

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"
)

// align puts the reports on the time axis of the first.  If one generator has injected the faults, and the
// others have only made load, it becomes the first, and gives its phases and its SLO to the others.
// Without faults, the generator that began its spikes first takes that role.  The reports themselves are not changed.
func align(reports []*Report) ([]*Report, error) {
	if hasSeveralInjectors(reports) {
		return reports, nil // each has scheduled the faults by its own recording
	}
	leading := leadingReport(reports)
	first := reports[leading]
	aligned := []*Report{first}
	for i, r := range reports {
		if i == leading {
			continue
		}
		follower := r.complete()
		if offset, isExact := r.offsetFrom(first); isExact {
			follower.shift(offset.Seconds())
		}
		if hasFaults(first) {
			if err := follower.takePhasesOf(first); err != nil {
				return nil, fmt.Errorf("report %d: %w", i+1, err)
			}
		}
		aligned = append(aligned, follower)
	}
	return aligned, nil
}

// leadingReport returns the index of the report whose times and phases the sum gets.
func leadingReport(reports []*Report) int {
	if injector := slices.IndexFunc(reports, isInjector); injector >= 0 {
		return injector
	}
	// With the phases of a later generator, the spikes of the others would begin in the phase "before".
	earliest := max(0, slices.IndexFunc(reports, (*Report).hasSpikes))
	for i, r := range reports {
		if offset, _ := r.offsetFrom(reports[earliest]); r.hasSpikes() && offset < 0 {
			earliest = i
		}
	}
	return earliest
}

func hasFaults(r *Report) bool { return len(r.Faults) > 0 }

// isInjector reports whether a generator has injected faults.  Spikes do not count, since every generator makes them.
func isInjector(r *Report) bool {
	return slices.ContainsFunc(r.Faults, func(f Fault) bool { return !f.isSpike() })
}

func hasSeveralInjectors(reports []*Report) bool {
	first := slices.IndexFunc(reports, isInjector)
	return first >= 0 && slices.ContainsFunc(reports[first+1:], isInjector)
}

// offsetFrom returns how much later than that of another run the recording began.
//
// Stored data: reports of releases up to 0.7 know only when their commands started, which is not exact.
func (r *Report) offsetFrom(other *Report) (offset time.Duration, isExact bool) {
	if r.RecordingStarted.IsZero() || other.RecordingStarted.IsZero() {
		return r.Started.Sub(other.Started), false
	}
	return r.RecordingStarted.Sub(other.RecordingStarted), true
}

// shift moves the load, its spikes and the intervals by some seconds.
func (r *Report) shift(offset float64) {
	move := func(intervals []Interval) {
		for i := range intervals {
			intervals[i].From += offset
			intervals[i].To += offset
			if intervals[i].LastFailedDue > 0 {
				intervals[i].LastFailedDue += offset
			}
		}
	}
	r.Load.From += offset
	r.Load.To = r.Load.end() + offset
	for i := range r.Faults {
		f := &r.Faults[i]
		f.At = max(0, f.At+offset)
		if f.Healed >= 0 {
			f.Healed = max(0, f.Healed+offset)
		}
	}
	move(r.Intervals)
	for _, w := range r.Works {
		move(w.Intervals)
	}
}

// noteOnOffset says that a generator began more than an interval apart from the first.  It is empty if it did not.
func (m *merger) noteOnOffset(r *Report) string {
	offset, isExact := r.offsetFrom(m.reports[0])
	offset = offset.Round(time.Millisecond)
	switch {
	case offset.Abs().Seconds() <= m.reports[0].usualInterval():
		return ""
	case !isExact || hasSeveralInjectors(m.reports):
		return fmt.Sprintf("started %v apart from the first, so that intervals are not quite of the same time", offset)
	}
	return fmt.Sprintf("began to record %v apart from the first, and was aligned by the clocks of their machines: "+
		"the target had the full load only from %.1f s to %.1f s", offset, m.sum.Load.From, m.sum.Load.To)
}

// takePhasesOf adds the intervals up to the phases of another run.  A merged report therefore lacks this
// generator's stragglers.
func (r *Report) takePhasesOf(other *Report) error {
	if len(other.Intervals) == 0 {
		return nil
	}
	r.Stragglers = nil // stragglers refer to the original phases
	for i := range r.Faults {
		r.Faults[i].Stragglers = nil
	}
	for i, v := range r.Intervals {
		r.Intervals[i].Phase = other.Intervals[other.placeOf(v)].Phase
	}
	var err error
	if r.Phases, err = r.addUpPhases(other.Phases); err != nil {
		return err
	}
	if r.yieldsSLOTo(other) {
		r.SLO = nil
		for _, check := range other.SLO {
			r.SLO = append(r.SLO, Check{Want: check.Want, OK: true}) // the sum is evaluated anew
		}
	}
	return nil
}

// yieldsSLOTo reports whether the SLO of the leading generator replaces this one's.  A generator with spikes
// cannot name the phases of faults that only the other injects, so its SLO may be a subset.
func (r *Report) yieldsSLOTo(leading *Report) bool {
	isMissing := func(own Check) bool {
		return !slices.ContainsFunc(leading.SLO, func(c Check) bool { return c.Want == own.Want })
	}
	isSubset := !slices.ContainsFunc(r.SLO, isMissing)
	return len(r.SLO) == 0 || (r.hasSpikes() && isInjector(leading) && isSubset)
}

// placeOf returns the index of the interval in which the calls of another generator's interval count.  If
// that lies partly in a fault, they count for the fault, whose effects must not appear before or after it.
func (r *Report) placeOf(v Interval) int {
	isDuringFault := func(i int) bool { return r.Phases[r.Intervals[i].Phase].is(during) }
	nearest := r.intervalAt(v.middle(), v.Phase)
	if isDuringFault(nearest) {
		return nearest
	}
	for i := range r.overlapping(v) {
		if isDuringFault(i) {
			return i
		}
	}
	return nearest
}

// overlapping yields the index of each interval that shares time with v, and how many seconds.
func (r *Report) overlapping(v Interval) iter.Seq2[int, float64] {
	return func(yield func(int, float64) bool) {
		for i := r.intervalAt(v.From, -1); i < len(r.Intervals) && r.Intervals[i].From < v.To; i++ {
			overlap := min(v.To, r.Intervals[i].To) - max(v.From, r.Intervals[i].From)
			if overlap > 0 && !yield(i, overlap) {
				return
			}
		}
	}
}

// intervalAt returns the index of the interval that contains at, or is nearest to it.  A tie goes
// to the interval in the given phase.
func (r *Report) intervalAt(at float64, phase int) int {
	// Intervals are sorted, so the nearest is next to the first that begins at or after at.
	end := len(r.Intervals)
	first, _ := slices.BinarySearchFunc(r.Intervals, at, func(v Interval, at float64) int { return cmp.Compare(v.From, at) })
	best, bestDistance := -1, math.Inf(1)
	for i := max(first-2, 0); i < min(first+2, end); i++ {
		distance := r.Intervals[i].distance(at)
		if r.Intervals[i].Phase != phase {
			distance += 1e-9 // breaks ties in favor of the same phase
		}
		if distance < bestDistance {
			best, bestDistance = i, distance
		}
	}
	return best
}

// distance is how far a time is from an interval; 0 within it.
func (v Interval) distance(at float64) float64 { return max(v.From-at, at-v.To, 0) }
