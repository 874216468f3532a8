package report

import (
	"fmt"
	"slices"
)

// Stragglers are the calls of one workload that were due before a phase ended, and ended after it.  The
// phase itself does not count them.  A call that outlasts several phases is a straggler of each.
type Stragglers struct {
	Phase int    `json:"phase"` // index into Report.Phases
	Work  string `json:"work"`
	Counts
}

// stragglersOf returns the calls that outlasted the phase with this index.
func (r *Report) stragglersOf(phase int) []Stragglers {
	return slices.DeleteFunc(slices.Clone(r.Stragglers), func(s Stragglers) bool { return s.Phase != phase })
}

func stragglersOfWork(all []Stragglers, work string) []Stragglers {
	return slices.DeleteFunc(slices.Clone(all), func(s Stragglers) bool { return s.Work != work })
}

// withStragglers returns the phase with these calls added to its own.
func (p Phase) withStragglers(stragglers []Stragglers) (Phase, error) {
	parts := []Counts{p.Counts}
	for _, s := range stragglers {
		parts = append(parts, s.Counts)
	}
	counts, err := sumCounts(parts)
	if err != nil {
		return p, fmt.Errorf("phase %q: %w", p.Name, err)
	}
	p.Counts = counts
	return p, nil
}
