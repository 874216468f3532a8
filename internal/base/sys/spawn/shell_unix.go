//go:build unix

package spawn

import (
	"context"
	"os/exec"
)

// Shell returns a command that runs a line in the system's shell.  Its process group is its own, so
// Ctrl-C does not reach it.
func Shell(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", line)
	cmd.SysProcAttr = OwnGroup()
	return cmd
}
