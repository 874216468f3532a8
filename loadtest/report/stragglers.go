package report

import "fmt"

// Stragglers are the calls of one workload that were due before a phase ended, and ended after it.  The
// phase itself does not count them.  A call that outlasts several phases is a straggler of each.
type Stragglers struct {
	Phase int    `json:"phase"` // index into Report.Phases
	Work  string `json:"work"`
	Counts
}

// withStragglers returns the phase with this index, with its stragglers added to its calls.
func (r *Report) withStragglers(index int) (Phase, error) {
	phase := r.Phases[index]
	parts := []Counts{phase.Counts}
	for _, s := range r.Stragglers {
		if s.Phase == index {
			parts = append(parts, s.Counts)
		}
	}
	counts, err := sumCounts(parts)
	if err != nil {
		return phase, fmt.Errorf("phase %q: %w", phase.Name, err)
	}
	phase.Counts = counts
	return phase, nil
}
