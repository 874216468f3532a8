package loadtest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
)

// warn reports settings that are valid, but look like a mistake.
func (c *Config) warn(progress Progress) {
	var warnings []string
	if c.spawn == nil {
		warnings = c.doubtExternalFaults()
	}
	warnings = append(warnings, c.doubtCallersForSpikes()...)
	warnings = append(warnings, c.rules.warnings...)
	if c.args != nil {
		warnings = append(warnings, c.args.Warnings()...)
	}
	for _, warning := range warnings {
		progress.Stage("warning: " + warning)
	}
}

// doubtExternalFaults returns the warnings about the faults of a deployment.
func (c *Config) doubtExternalFaults() []string {
	var warnings []string
	if len(c.rollouts()) > 0 && c.FaultTimeout == Defaults().FaultTimeout {
		warnings = append(warnings, fmt.Sprintf("the command of a rollout or rollback is killed after %v: if it may need longer, give --fault-timeout 5m", c.FaultTimeout))
	}
	if c.ViaRouter && slices.ContainsFunc(c.faults, c.isProxied) {
		warnings = append(warnings, "with --via-router no call feels a network fault, which hits only this generator's connections to the servers: "+
			"leave out --via-router, "+orPartition)
	}
	for _, f := range c.faults {
		if !c.isProxied(f) && c.exec.healsByRepeating(f) {
			_, undo := actionsOf(f)
			warnings = append(warnings, fmt.Sprintf("the command that injects %s runs again to heal it: add --fault-exec '%s=COMMAND'", f, undo))
		}
	}
	return warnings
}

// healsByRepeating reports whether the default command both injects and heals a fault, and cannot tell which it should do.
func (c commands) healsByRepeating(f fault.Spec) bool {
	do, undo := actionsOf(f)
	_, hasOwnDo := c[do]
	_, hasOwnUndo := c[undo]
	canTell := strings.Contains(c[""], "{action}") || strings.Contains(c[""], "{signal}")
	return undo != "" && !hasOwnDo && !hasOwnUndo && !canTell
}
