package fault

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// maxRounds limits the injections of a whole run.  More than that suggests a wrong time unit.
const maxRounds = 10_000

// Plan returns the times, in order, at which faults will be injected in a run of the given length.
// It is an error if a fault would start after the end, or could not be healed before it.  Later
// repetitions that do not fit are omitted.
func Plan(specs []Spec, length time.Duration) ([]time.Duration, error) {
	rounds, err := plan(specs, length)
	if err != nil {
		return nil, err
	}
	times := make([]time.Duration, len(rounds))
	for i, r := range rounds {
		times[i] = r.at
	}
	return times, nil
}

// round is one injection of a fault.
type round struct {
	spec  Spec
	index int // position of spec in the schedule
	n     int // number of the repetition, from 1
	at    time.Duration
}

// plan returns all rounds, ordered by time and then by position in specs.
func plan(specs []Spec, length time.Duration) ([]round, error) {
	var rounds []round
	for i, s := range specs {
		if err := s.fits(length); err != nil {
			return nil, fmt.Errorf("fault %s: %w", s, err)
		}
		n := s.rounds(length)
		if n > maxRounds-int64(len(rounds)) {
			return nil, fmt.Errorf("fault %s: faults would come more than %d times within %v: choose a longer interval", s, maxRounds, length)
		}
		for k := range int(n) {
			rounds = append(rounds, round{s, i, k + 1, s.At + time.Duration(k)*s.Every})
		}
	}
	slices.SortStableFunc(rounds, func(a, b round) int { return cmp.Compare(a.at, b.at) })
	return rounds, nil
}

// fits returns an error if the fault is invalid, or does not fit into a run of that length.
func (s Spec) fits(length time.Duration) error {
	if err := s.check(); err != nil {
		return err
	}
	if s.At >= length {
		return fmt.Errorf("it would come after the end of the run, which takes %v: inject it earlier, or run for longer", length)
	}
	if s.Duration > length-s.At {
		return fmt.Errorf("it would not be over before the end of the run, which takes %v: inject it earlier, or run for longer", length)
	}
	return nil
}

// rounds returns how often the fault is injected in a run of that length.
func (s Spec) rounds(length time.Duration) int64 {
	if s.Every == 0 {
		return 1
	}
	last := length - s.Duration // latest possible start
	if s.Duration == 0 {
		last-- // a fault cannot start at the very end
	}
	return 1 + int64((last-s.At)/s.Every)
}
