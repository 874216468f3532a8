package main

import (
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// Whatever a command writes to a terminal is escaped.
func TestTerminalGetsNoControls(t *testing.T) {
	t.Parallel()
	master, tty := terminal(t)
	cmd := exec.CommandContext(t.Context(), e2e.Program(t), "call", serveControls(t).String(), "text", "--timeout", "1m")
	cmd.Stdout, cmd.Stderr = tty, tty
	err := cmd.Run()
	tty.Close()
	out, _ := io.ReadAll(master) // ends with EIO
	if want := `\u001b[31m\u009b31m`; err != nil || strings.TrimSpace(string(out)) != want {
		t.Errorf("got %q, %v; want %q", out, err, want)
	}
}
