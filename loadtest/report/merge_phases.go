package report

import (
	"fmt"
	"math"
	"slices"
)

// followInjector prepares a merge in which one generator has injected the faults, and the others have only
// made load.  It puts that one's report first, and gives its phases and its SLO to copies of the others.
// It returns any other reports as they are.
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

// withPhasesOf returns a copy whose intervals are added up to the phases of another run.  The copy has no
// phases of single workloads, since intervals do not tell the workloads apart.
func (r *Report) withPhasesOf(other *Report) (*Report, error) {
	if len(other.Intervals) == 0 {
		return r, nil
	}
	c := r.complete()
	parts := make([][]Counts, len(other.Phases))
	replies := make([]int64, len(other.Phases))
	for i, v := range c.Intervals {
		phase := other.Intervals[other.intervalAt((v.From+v.To)/2, -1)].Phase
		c.Intervals[i].Phase = phase
		parts[phase] = append(parts[phase], v.Counts)
		if v.From < c.Load.DurationS {
			replies[phase] += v.replies()
		}
	}
	c.Phases = nil
	for i, p := range other.Phases {
		counts, err := sumCounts(parts[i])
		if err != nil {
			return nil, fmt.Errorf("phase %q: %w", p.Name, err)
		}
		phase := Phase{Name: p.Name, From: p.From, To: p.To, Counts: counts, FirstGoodMS: -1}
		if length := math.Min(p.To, c.Load.DurationS) - p.From; length > 0 {
			phase.Rate = min(float64(replies[i])/length, maxNumber)
		}
		c.Phases = append(c.Phases, phase)
	}
	for i := range c.Works {
		c.Works[i].Phases = nil
	}
	if len(c.SLO) == 0 {
		for _, check := range other.SLO {
			c.SLO = append(c.SLO, Check{Want: check.Want, OK: true}) // the sum is judged anew
		}
	}
	return c, nil
}
