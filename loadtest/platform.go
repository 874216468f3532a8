package loadtest

import (
	"fmt"
	"runtime"

	"github.com/pyro-cluster/pyro-cluster/internal/proctree"
	"github.com/pyro-cluster/pyro-cluster/loadtest/fault"
)

// checkPlatform refuses a fault of spawned processes that this operating system cannot have.
func (c *Config) checkPlatform(f fault.Spec) error {
	pauses := f.Kind == fault.Pause || f.Kind == fault.Random
	switch {
	case pauses && runtime.GOOS == "windows":
		return fmt.Errorf("--fault %s: Windows cannot pause a program: use kill", f)
	case f.Target == targetPrimary && c.hasPrograms() && !proctree.KnowsListeners:
		return fmt.Errorf("--fault %s: only on Linux can the load tester tell which of your processes is the primary: target the program by its name", f)
	}
	return nil
}
