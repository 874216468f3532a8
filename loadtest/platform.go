package loadtest

import (
	"fmt"
	"runtime"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
)

// checkPlatform refuses a fault of spawned processes that this operating system does not support.
func (c *Config) checkPlatform(f fault.Spec) error {
	needsSignals := f.Kind != fault.Kill && !f.Kind.OnLink()
	if needsSignals && runtime.GOOS == "windows" {
		return fmt.Errorf("--fault %s: Windows cannot have the fault %s, since it has no signals that pause a program or stop it gracefully: use kill", f, f.Kind)
	}
	if f.Target == targetPrimary && c.hasPrograms() {
		if err := proctree.CheckListens(); err != nil {
			return fmt.Errorf("--fault %s: cannot tell which of your processes is the primary: %w: put it on the PATH, or target the program by its name", f, err)
		}
	}
	return nil
}
