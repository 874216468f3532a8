package spawn

import (
	"cmp"
	"context"
	"os"
	"os/exec"
)

// Shell returns a command that runs a line in cmd.exe.  If sh is on the PATH, as in Git Bash, sh
// runs the line instead.  The command has its own process group, so Ctrl-C does not reach it.
func Shell(ctx context.Context, line string) *exec.Cmd {
	sh := exec.CommandContext(ctx, "sh", "-c", line)
	if sh.Err == nil {
		sh.SysProcAttr = OwnGroup()
		return sh
	}
	cmd := exec.CommandContext(ctx, cmp.Or(os.Getenv("ComSpec"), "cmd"))
	cmd.SysProcAttr = OwnGroup()
	// cmd does not understand the backslashes with which os/exec escapes quotes.  With /s it removes
	// the outer quotes, and leaves the rest as it is.
	cmd.SysProcAttr.CmdLine = `cmd /d /s /c "` + line + `"`
	return cmd
}
