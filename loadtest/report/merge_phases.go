package report

import (
	"fmt"
	"slices"
	"time"
)

// align puts the reports on the time axis of the first.  If one generator has injected the faults, and the
// others have only made load, it becomes the first, and gives its phases and its SLO to the others.
// The reports themselves are not changed.
func align(reports []*Report) ([]*Report, error) {
	if hasSeveralInjectors(reports) {
		return reports, nil // each has scheduled the faults by its own recording
	}
	leading := max(0, slices.IndexFunc(reports, hasFaults))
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

func hasFaults(r *Report) bool { return len(r.Faults) > 0 }

func hasSeveralInjectors(reports []*Report) bool {
	return slices.ContainsFunc(reports[slices.IndexFunc(reports, hasFaults)+1:], hasFaults)
}

// offsetFrom returns how much later than that of another run the recording began.  Reports of releases up
// to 0.7 know only when their commands started, which is not exact.
func (r *Report) offsetFrom(other *Report) (offset time.Duration, isExact bool) {
	if r.RecordingStarted.IsZero() || other.RecordingStarted.IsZero() {
		return r.Started.Sub(other.Started), false
	}
	return r.RecordingStarted.Sub(other.RecordingStarted), true
}

// shift moves the load and the intervals by some seconds.
func (r *Report) shift(offset float64) {
	move := func(intervals []Interval) {
		for i := range intervals {
			intervals[i].From += offset
			intervals[i].To += offset
		}
	}
	r.Load.From += offset
	r.Load.To = r.Load.end() + offset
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

// takePhasesOf adds the intervals up to the phases of another run.
func (r *Report) takePhasesOf(other *Report) error {
	if len(other.Intervals) == 0 {
		return nil
	}
	r.Stragglers = nil // stragglers refer to the original phases
	for i, v := range r.Intervals {
		r.Intervals[i].Phase = other.Intervals[other.intervalAt(v.middle(), -1)].Phase
	}
	var err error
	if r.Phases, err = r.addUpPhases(other.Phases); err != nil {
		return err
	}
	if len(r.SLO) == 0 {
		for _, check := range other.SLO {
			r.SLO = append(r.SLO, Check{Want: check.Want, OK: true}) // the sum is evaluated anew
		}
	}
	return nil
}
