package loadtest

import (
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

// checkWorksOfSLO refuses a condition on a workload that the run does not have.  It accepts every
// condition until a script has been imported, since its tasks are unknown before.
func (c *Config) checkWorksOfSLO() error {
	if c.SLO == "" || len(c.works) == 0 {
		return nil
	}
	// The first trials of a search have only some of the conditions in c.slo.
	all, err := report.ParseSLO(c.SLO)
	if err != nil {
		return err
	}
	return all.CheckWorks(texts(c.works))
}

// checkPhasesOfSLO refuses a condition on a phase that the run cannot have.
func (c *Config) checkPhasesOfSLO(slo report.SLO) error {
	if c.Control != "" {
		return nil // the user names the phases during the run
	}
	var names []string
	for i := range max(len(c.steps), 1) {
		for _, ofFaults := range c.faultPhases() {
			names = append(names, phaseName(stepLabel(c.steps, i), "", ofFaults))
		}
	}
	return slo.CheckPhases(names)
}

// faultPhases returns every suffix that the faults and the spikes may add to the name of a phase.
func (c *Config) faultPhases() []string {
	if !c.hasSpans() {
		return []string{""}
	}
	names := []string{"before"}
	for i := range c.spikes {
		names = append(names, "during "+spikeLabel(i), "after "+spikeLabel(i))
	}
	for _, f := range c.faults {
		rounds, _ := fault.Plan([]fault.Spec{f}, c.Length()) // the settings have been checked
		for i := range rounds {
			for _, drawn := range possibleFaults(f) {
				names = append(names, "during "+label(drawn, i+1), "after "+label(drawn, i+1))
			}
		}
	}
	return names
}

// possibleFaults returns the faults that may be drawn for a random fault, or else f itself.
func possibleFaults(f fault.Spec) []fault.Spec {
	if f.Kind != fault.Random {
		return []fault.Spec{f}
	}
	targets := []string{f.Target}
	if f.Target == fault.Any {
		targets = []string{targetReplica, targetLeader, targetFollower}
	}
	var drawn []fault.Spec
	for _, target := range targets {
		drawn = append(drawn, fault.Spec{Kind: fault.Kill, Target: target}, fault.Spec{Kind: fault.Pause, Target: target})
	}
	return drawn
}
