package loadtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// maxOutput is how many bytes are kept from the end of a failed command's output.
const maxOutput = 2 << 10

// outputWait is how long to wait for the output of processes that a command left behind.
const outputWait = time.Second

// cleanUpTimeout is how long an interrupted command may take after SIGTERM.
const cleanUpTimeout = 15 * time.Second

// execute runs a shell command in its own process group, and kills the group after timeout.  If ctx
// ends first, the group gets SIGTERM, so that it can clean up.  What the command starts in the background
// belongs to the user's deployment, and keeps running.
func execute(ctx context.Context, command string, timeout time.Duration, env ...string) error {
	timedOut := fmt.Errorf("timed out after %v (--fault-timeout)", timeout)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, timedOut)
	defer cancel()
	// The separate process group shields the command from Ctrl-C, which would otherwise kill a
	// command that undoes a fault.
	cmd := spawn.Shell(ctx, command)
	cmd.Env = append(os.Environ(), env...)
	cmd.WaitDelay = cleanUpTimeout
	var cleanUpUntil time.Time // zero unless the command was interrupted
	cmd.Cancel = func() error {
		if errors.Is(context.Cause(ctx), timedOut) {
			return spawn.SignalGroup(cmd.Process.Pid, syscall.SIGKILL)
		}
		cleanUpUntil = time.Now().Add(cleanUpTimeout)
		return spawn.SignalGroup(cmd.Process.Pid, syscall.SIGTERM)
	}
	out, err := runWithOutput(cmd)
	// The shell dies of SIGTERM at once, while a script that it has started may still clean up.
	for time.Now().Before(cleanUpUntil) && spawn.HasGroup(cmd.Process.Pid) {
		time.Sleep(statusPoll)
	}
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	lines := strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' || r == '\r' })
	if text := strings.Join(lines, "; "); text != "" {
		return fmt.Errorf("%s: %w: %s", command, err, text)
	}
	if errors.Is(err, timedOut) {
		return fmt.Errorf("%s: %w, without output: it may have asked on the terminal, where nobody can answer it", command, err)
	}
	return fmt.Errorf("%s: %w, without output", command, err)
}

// runWithOutput runs a command, and returns the end of its output.
func runWithOutput(cmd *exec.Cmd) (tail, error) {
	var out tail
	// A server that the command leaves behind inherits its output, and would die of writing to a pipe that
	// nobody reads any more.  So the output goes to a file.
	file, err := os.CreateTemp("", "pyro-cluster-fault-*.log")
	if err != nil { // a container may have no writable directory
		cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, outputWait
		if err = cmd.Run(); errors.Is(err, exec.ErrWaitDelay) { // it succeeded, and left something running
			err = nil
		}
		return out, err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	cmd.Stdout, cmd.Stderr = file, file
	err = cmd.Run()
	out, _ = readEnd(file.Name(), maxOutput) // the command's own error matters more
	// A write to /dev/stderr truncates the file, which leaves a hole of zeros.
	return bytes.ReplaceAll(out, []byte{0}, nil), err
}

// tail keeps the last bytes that are written to it, up to maxOutput.
type tail []byte

func (t *tail) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	if over := len(*t) - maxOutput; over > 0 {
		*t = append((*t)[:0], (*t)[over:]...)
	}
	return len(b), nil
}
