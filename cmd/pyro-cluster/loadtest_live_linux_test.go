package main

import (
	"errors"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/outlet"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest"
)

// The program wraps its standard error, and the live view has to find the terminal behind it.
func TestLiveViewOnTerminal(t *testing.T) {
	t.Parallel()
	master, tty := terminal(t)
	cmd := exec.CommandContext(t.Context(), e2e.Program(t), "loadtest", "run", "--call", serveControls(t).String()+" text",
		"--callers", "1", "--rate", "20", "--warmup", "0", "--duration", "300ms", "--timeout", "1m")
	cmd.Stderr = tty
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	tty.Close()
	out, _ := io.ReadAll(master) // ends with EIO
	_ = cmd.Wait()               // a busy machine may miss the rate
	if !strings.Contains(string(out), "\x1b[K") || strings.Contains(string(out), `\u001b`) {
		t.Errorf("got %q, want a block that is redrawn", out)
	}
}

// Errors and names come from other programs, and must not control the terminal.
func TestLiveViewEscapes(t *testing.T) {
	t.Parallel()
	master, tty := terminal(t)
	stderr := outlet.Start(escape.Terminal(tty))
	l := newLive(stderr, &loadtest.Config{}, nil)
	l.Stage("stage\x1b[31m")
	l.Interval(report.Interval{To: 1}, "phase\x1b[31m")
	l.Fault(fault.Event{Err: errors.New("two\nlines\x1b[31m")})
	l.end()
	stderr.Close()
	tty.Close()
	out, _ := io.ReadAll(master)
	for _, want := range []string{`stage\u001b[31m`, `phase\u001b[31m`, `two; lines\u001b[31m` + "\x1b[K"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("got %q, want %q in it", out, want)
		}
	}
}
