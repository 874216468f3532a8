package report

import (
	"fmt"
	"strings"
)

// doubts returns the reasons why the outcome of a condition may mislead.
func (c Condition) doubts(r *Report, holds bool) []string {
	switch {
	case c.figure.name == figureRecovery && !holds:
		return c.doubtInterval(r)
	case !c.all && holds:
		return c.doubtLastFaults(r)
	}
	return nil
}

// doubtInterval says so if a recovery time misses its limit only by what the intervals leave open.
func (c Condition) doubtInterval(r *Report) []string {
	measured := r
	if c.work != "" && r.ofWork(c.work) != nil {
		measured = r.recoveryOfWork(c.work)
	}
	micros, unknown := measured.slowestRecovery()
	interval := r.usualInterval()
	// A degradation of a rollout has two ends that are rounded.
	if unknown != "" || !c.holds(micros-2*interval*1e6) {
		return nil
	}
	return []string{fmt.Sprintf("%s may be missed only because recovery times are rounded up to intervals of %s: give a shorter --interval",
		c, formatMillis(interval*1e3))}
}

// doubtLastFaults names the faults that a condition on the time after them could not cover.
func (c Condition) doubtLastFaults(r *Report) []string {
	var uncovered []string
	for _, f := range r.Faults {
		first, end := r.phasesDuring(f)
		isMeant := strings.HasPrefix(after+f.phaseLabel(), c.phase)
		if isMeant && first < end && len(r.spansAfter(f, end)) == 0 {
			uncovered = append(uncovered, f.phaseLabel())
		}
	}
	if len(uncovered) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s does not cover %s, which had not settled when the load ended: run for longer", c, strings.Join(uncovered, " and "))}
}
