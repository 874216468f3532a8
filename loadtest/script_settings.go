package loadtest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// maxProcesses is what still makes sense on one machine.
const maxProcesses = 256

// hasScript reports whether the workloads are the tasks of a script.
func (c *Config) hasScript() bool { return c.Script != "" }

// parseScriptTarget finds the service whose servers the faults hit.  The script itself decides what it calls.
func (c *Config) parseScriptTarget() error {
	if c.Target != "" && c.Spawn != "" {
		return fmt.Errorf("%s names a service of your deployment, and --spawn starts another one: leave out one of them", c.Target)
	}
	var err error
	c.ref, err = python.ParseReference(cmp.Or(c.Target, "PYRONAME:"+naming.ObjectID))
	if err != nil || c.ref.Protocol != "PYRONAME" || len(c.ref.Locations) > 0 {
		return fmt.Errorf("%q follows the script: name the service that faults should hit as in PYRONAME:bank, and its nodes with --ns", c.Target)
	}
	return nil
}

// checkScript refuses a script that is not there, and the settings that a script would ignore.
func (c *Config) checkScript() error {
	if !c.hasScript() {
		if c.Processes != 0 {
			return errors.New("--processes is the number of Python processes that run a script: name a script, or leave it out")
		}
		if c.NoPin {
			return errors.New("--no-pin is for the Python processes that run a script: name a script, or leave it out")
		}
		return nil
	}
	var errs []error
	if _, err := os.ReadFile(c.Script); err != nil {
		errs = append(errs, fmt.Errorf("the script cannot be read: %w", err))
	}
	if most := min(maxProcesses, c.Callers); c.Processes < 0 || c.Processes > most {
		errs = append(errs, fmt.Errorf("--processes is %d: give 1 to %d, and no more than --callers", c.Processes, most))
	}
	for _, setting := range []struct {
		name  string
		given bool
	}{
		{"--call", c.Call != ""},
		{"--work", c.Work != Defaults().Work},
		{"--client", len(c.Client) > 0},
		{"--contract", c.Contract != contractPlain},
		{"--replicated", c.Replicated},
		{"--via-router", c.ViaRouter},
		{"--pick", c.Pick != ""},
		{"--no-hedging", c.NoHedging},
		{"--connections", c.Connections != 0},
		{"--silence-timeout", c.Silence != 0},
		{"--serializer", c.Serializer != ""},
		{"--baseline", len(c.Baseline) > 0},
	} {
		if setting.given {
			errs = append(errs, fmt.Errorf("%s has no effect on a script, which makes its own calls: leave it out", setting.name))
		}
	}
	if c.Spawn == "" {
		for _, f := range c.faults {
			errs = append(errs, c.checkScriptFault(f))
		}
	}
	return errors.Join(errs...)
}

// checkScriptFault refuses a fault that cannot reach the deployment which a script calls.
func (c *Config) checkScriptFault(f fault.Spec) error {
	isOfServers := slices.Contains([]string{targetReplica, targetReplicas, targetPrimary, targetAll}, f.Target)
	if isOfServers && c.Target == "" {
		return fmt.Errorf("--fault %s: name the service whose servers it should hit after the script, as in %s PYRONAME:bank", f, c.Script)
	}
	return nil
}
