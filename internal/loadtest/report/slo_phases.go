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

// phasesOf returns the spans whose name begins with c.phase.  If there are none, it returns the
// spans in which a later part of the name begins with c.phase.
func (c Condition) phasesOf(r *Report) ([]Phase, error) {
	spans, err := r.namedSpans()
	if err != nil {
		return nil, err
	}
	matches := strings.HasPrefix
	if !slices.ContainsFunc(spans, func(s span) bool { return matches(s.Name, c.phase) }) {
		matches = hasPartWithPrefix
	}
	isOnOutcomes := c.figure.latency || c.figure.name == "errors"
	var covered []Phase
	for _, s := range spans {
		if !matches(s.Name, c.phase) {
			continue
		}
		p := s.Phase
		// Without the stragglers, a hanging call would pass just by outlasting the span of its fault.
		if isOnOutcomes {
			if p, err = p.withStragglers(s.stragglers); err != nil {
				return nil, err
			}
		}
		if c.figure.name == "gap" && p.is(during) {
			p = r.withOpenGaps(p)
		}
		covered = append(covered, p)
	}
	isUnloaded := func(p Phase) bool { return r.followsLoad(p) && hasPartWithPrefix(p.Name, c.phase) }
	if len(covered) == 0 && slices.ContainsFunc(r.Phases, isUnloaded) {
		return nil, errors.New("the load ended before this phase: run for longer")
	}

	// A span that says nothing is left out if there are others.
	telling := slices.DeleteFunc(slices.Clone(covered), func(p Phase) bool {
		lacksRareTask := c.work != "" && isOnOutcomes && p.ended() == 0
		return lacksRareTask || r.isSliver(p)
	})
	if len(telling) > 0 {
		return telling, nil
	}
	return covered, nil
}
