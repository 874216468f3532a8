package report

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// ForCapacity returns the conditions for the trials of a capacity search, with faults or without.
//
// Without faults it drops the conditions on recovery and on the phases during and after a fault, and
// applies those on the phase "before" to the whole run.  It adds errors<1% unless a condition limits
// the errors of the whole run: otherwise a target that rejects calls quickly would pass at any rate.
func (s SLO) ForCapacity(faults bool) (SLO, error) {
	var slo SLO
	for _, c := range s {
		before := !c.all && strings.HasPrefix("before", c.phase)
		switch {
		case c.figure.unit == unitRate:
			return nil, fmt.Errorf("SLO has %q, but the search varies the rate: remove the condition", c)
		case !c.all && !before && !c.onFaults():
			return nil, fmt.Errorf("SLO has %q: the phases of a trial are before, during and after", c)
		case !faults && c.onFaults():
			continue
		case !faults && before:
			c.all, c.text = true, strings.Replace(c.text, "["+c.phase+"]", "", 1)
		}
		slo = append(slo, c)
	}
	if slices.ContainsFunc(slo, func(c Condition) bool { return c.isOnAll() && c.figure.name == "errors" }) {
		return slo, nil
	}
	c, err := parseCondition("errors<1%")
	return append(slo, c), err
}

// NeedsFaults reports whether a condition is on recovery, or on the phases during or after a fault,
// and returns the first.
func (s SLO) NeedsFaults() (Condition, bool) {
	if i := slices.IndexFunc(s, Condition.onFaults); i >= 0 {
		return s[i], true
	}
	return Condition{}, false
}

// isOnAll reports whether a condition is on all calls of the run.
func (c Condition) isOnAll() bool { return c.all && c.work == "" }

func (c Condition) onFaults() bool {
	return c.figure.name == figureRecovery || strings.HasPrefix(c.phase, "during") || strings.HasPrefix(c.phase, "after")
}

// Deadline returns the highest upper limit that a condition sets on the latency of the whole run, and
// false if none does.
func (s SLO) Deadline() (time.Duration, bool) {
	var limits []float64
	for _, c := range s {
		if c.isOnAll() && c.figure.latency && strings.HasPrefix(c.op, "<") {
			limits = append(limits, c.limit)
		}
	}
	if limits == nil {
		return 0, false
	}
	return time.Duration(slices.Max(limits) * nanosPerMicro), true
}

// OnLedger returns the conditions on twice, lost and phantom.
func (s SLO) OnLedger() SLO {
	return slices.DeleteFunc(slices.Clone(s), func(c Condition) bool { return c.figure.ledger == nil })
}
