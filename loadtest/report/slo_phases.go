package report

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// CheckPhases returns an error for each condition that covers none of the phases named.
func (s SLO) CheckPhases(names []string) error {
	const maxListed = 8
	listed := strings.Join(names[:min(len(names), maxListed)], `", "`)
	var errs []error
	for _, c := range s {
		covers := func(name string) bool { return hasPartWithPrefix(name, c.phase) }
		if !c.all && !slices.ContainsFunc(names, covers) {
			errs = append(errs, fmt.Errorf(`SLO has %q: no phase name has this prefix: the run has phases such as "%s"`, c, listed))
		}
	}
	return errors.Join(errs...)
}

// hasPartWithPrefix reports whether a part of a phase's name begins with a text.  The parts of
// "2: 50/s, during kill:bank" are the step of the load, and the fault.
func hasPartWithPrefix(name, prefix string) bool {
	return strings.HasPrefix(name, prefix) || strings.Contains(name, ", "+prefix)
}

// phasesOf returns the phases whose name begins with c.phase.  If there are none, it returns the
// phases in which a later part of the name begins with c.phase.
func (c Condition) phasesOf(r *Report) ([]Phase, error) {
	matches := strings.HasPrefix
	if !slices.ContainsFunc(r.Phases, func(p Phase) bool { return matches(p.Name, c.phase) }) {
		matches = hasPartWithPrefix
	}
	isOnOutcomes := c.figure.latency || c.figure.name == "errors"
	var covered []Phase
	for i, p := range r.Phases {
		if !matches(p.Name, c.phase) {
			continue
		}
		// Without the stragglers, a hanging call would pass just by outlasting the phase of its
		// fault.
		if isOnOutcomes && hasPartWithPrefix(p.Name, "during ") {
			var err error
			if p, err = r.withStragglers(i); err != nil {
				return nil, err
			}
		}
		covered = append(covered, p)
	}

	// A short phase may have no run of a rare task.  Such a phase says nothing about that task's latency
	// and errors, and is left out if there are others.
	withCalls := slices.DeleteFunc(slices.Clone(covered), func(p Phase) bool { return p.ended() == 0 })
	if c.work != "" && isOnOutcomes && len(withCalls) > 0 {
		return withCalls, nil
	}
	return covered, nil
}
