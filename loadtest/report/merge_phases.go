package report

import (
	"fmt"
	"slices"
)

// followInjector prepares a merge in which one generator has injected the faults, and the others
// have only made load.  It puts the injector's report first, and gives its phases and its SLO to
// copies of the others.  It returns any other reports as they are.
func followInjector(reports []*Report) ([]*Report, error) {
	hasFaults := func(r *Report) bool { return len(r.Faults) > 0 }
	i := slices.IndexFunc(reports, hasFaults)
	if i < 0 || slices.ContainsFunc(reports[i+1:], hasFaults) {
		return reports, nil
	}
	injector := reports[i]
	followers := []*Report{injector}
	for j, r := range reports {
		if j == i {
			continue
		}
		follower, err := r.withPhasesOf(injector)
		if err != nil {
			return nil, fmt.Errorf("report %d: %w", j+1, err)
		}
		followers = append(followers, follower)
	}
	return followers, nil
}

// withPhasesOf returns a copy whose intervals are added up to the phases of another run.
func (r *Report) withPhasesOf(other *Report) (*Report, error) {
	if len(other.Intervals) == 0 {
		return r, nil
	}
	c := r.complete()
	c.Stragglers = nil // stragglers refer to the original phases
	for i, v := range c.Intervals {
		c.Intervals[i].Phase = other.Intervals[other.intervalAt((v.From+v.To)/2, -1)].Phase
	}
	var err error
	if c.Phases, err = c.addUpPhases(other.Phases); err != nil {
		return nil, err
	}
	if len(c.SLO) == 0 {
		for _, check := range other.SLO {
			c.SLO = append(c.SLO, Check{Want: check.Want, OK: true}) // the sum is evaluated anew
		}
	}
	return c, nil
}
