//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// A command runs while the lock is held, is told the fence, and hands on its exit code.
func TestLock(t *testing.T) {
	t.Parallel()
	ns := startAlone(t)
	first := cli(t, "lock", "x", "--ns", ns, "--", "sh", "-c", "echo $PCLUSTER_FENCE; echo careful >&2; exit 7")
	if first.code != 7 || first.stdout == "\n" || first.stderr != "careful\n" {
		t.Errorf("got %+v, want exit 7, a fence, and no word of our own", first)
	}
	holder := start(t, "lock", "x", "--value", "here", "--ns", ns, "--", "sh", "-c", "echo $PCLUSTER_FENCE; exec sleep 1000")
	if fence := holder.line(""); len(fence) < len(strings.TrimSpace(first.stdout)) || fence == strings.TrimSpace(first.stdout) {
		t.Errorf("the second fence is %s, want one above %s", fence, first.stdout)
	}
	if r := cli(t, "lock", "x", "--wait", "0s", "--ns", ns, "--", "true"); r.code != env.ExitRefused {
		t.Errorf("without waiting: got %+v, want exit %d", r, env.ExitRefused)
	}
	if r := cli(t, "lock", "x", "--wait", "50ms", "--ns", ns, "--", "true"); r.code != env.ExitRefused {
		t.Errorf("after 50 ms: got %+v, want exit %d", r, env.ExitRefused)
	}
	if got := must(t, "ns", "holder", "x", "--ns", ns); got != "here" {
		t.Errorf("holder: got %q, want here", got)
	}
	if got := must(t, "ns", "locks", "--ns", ns); !strings.Contains(got, "\nx     here    ") {
		t.Errorf("locks: got\n%s", got)
	}
	host, _ := os.Hostname()
	if got := must(t, "ns", "locks", "--ns", ns); !strings.Contains(got, host+", pid ") {
		t.Errorf("locks: got no host and process in\n%s", got)
	}
	for _, command := range []string{"lock", "elect"} {
		waiting := start(t, command, "x", "--ns", ns, "--", "true")
		if r := waiting.stop(); r.code != 128+int(syscall.SIGTERM) {
			t.Errorf("%s stopped while it waits: got %+v, want exit %d", command, r, 128+int(syscall.SIGTERM))
		}
	}
	next := start(t, "lock", "x", "--ns", ns, "--", "echo", "next")
	if r := holder.stop(); r.code != 128+int(syscall.SIGTERM) {
		t.Errorf("stopped: got %+v, want exit %d", r, 128+int(syscall.SIGTERM))
	}
	next.line("next")
	if r := next.wait(); r.code != env.ExitOK {
		t.Errorf("the next: got %+v, want exit 0", r)
	}
	if r := cli(t, "ns", "holder", "x", "--ns", ns); r.code != env.ExitNotFound {
		t.Errorf("holder of a lock that nobody has: got %+v, want exit %d", r, env.ExitNotFound)
	}
}

// A command is stopped when its lock is lost; one that was elected runs again when this machine is
// elected again.
func TestLostLock(t *testing.T) {
	t.Parallel()
	ns := startAlone(t)
	// revoke takes a lock away from its holder.
	revoke := func(lock string) {
		for row := range strings.Lines(must(t, "ns", "locks", "--ns", ns)) {
			if cells := strings.Fields(row); cells[0] == lock {
				must(t, "call", "PYRONAME:Pyro.NameServer", "revoke", cells[len(cells)-1], "--ns", ns)
			}
		}
	}
	// The command ignores the request to stop.
	const stubborn = `trap "" TERM; echo runs; while :; do sleep 0.1; done`
	locked := start(t, "lock", "x", "--ttl", "1s", "--ns", ns, "--", "sh", "-c", stubborn)
	elected := start(t, "elect", "y", "--ttl", "1s", "--ns", ns, "--", "sh", "-c", "echo runs; exec sleep 1000")
	locked.line("runs")
	elected.line("runs")
	revoke("x")
	revoke("y")
	if r := locked.wait(); r.code != env.ExitFailed || !strings.Contains(r.stderr, "the lock was lost") {
		t.Errorf("lock: got %+v, want exit %d, and why", r, env.ExitFailed)
	}
	elected.line("runs")
	if r := elected.stop(); r.code != 128+int(syscall.SIGTERM) {
		t.Errorf("elect: got %+v, want exit %d", r, 128+int(syscall.SIGTERM))
	}

	// This command succeeds before a renewal has noticed the loss.
	gate := filepath.Join(t.TempDir(), "gate")
	unaware := start(t, "lock", "z", "--ttl", "1h", "--ns", ns, "--", "sh", "-c", `echo runs; until [ -e "$0" ]; do sleep 0.1; done`, gate)
	unaware.line("runs")
	revoke("z")
	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if r := unaware.wait(); r.code != env.ExitFailed || !strings.Contains(r.stderr, "the lock was lost") {
		t.Errorf("lock after an unnoticed loss: got %+v, want exit %d, and why", r, env.ExitFailed)
	}
}

// Signals reach the command.  It does not outlive the program that renews its lock.
func TestLockAndSignals(t *testing.T) {
	tier.Linux(t, "the supervisor, which ends the command of a killed program")
	t.Parallel()
	ns, program := startAlone(t), e2e.Program(t)
	lock := func(script string) *spawn.Process {
		p, err := spawn.Start("lock", exec.Command(program, "lock", "x", "--ttl", "1s", "--ns", ns, "--", "sh", "-c", script))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.End(syscall.SIGKILL) })
		if _, err := p.Line(t.Context(), "runs"); err != nil {
			t.Fatal(err)
		}
		return p
	}
	p := lock(`trap "echo told; exit 9" USR1; echo runs; while :; do sleep 0.1; done`)
	p.Signal(syscall.SIGUSR1)
	if _, err := p.Line(t.Context(), "told"); err != nil {
		t.Error(err)
	}
	if code, err := p.Exit(t.Context()); code != 9 || err != nil {
		t.Errorf("got exit %d, %v, want 9", code, err)
	}
	// Its output ends with the command, and End waits for that.
	if err := lock("echo runs; exec sleep 1000").End(syscall.SIGKILL); err != nil {
		t.Error(err)
	}
	// The next one gets the lock when the lease of the one that was killed has ended.
	paused := lock("echo runs; exec sleep 1000")
	paused.Signal(syscall.SIGSTOP)
	lock("echo runs")
	paused.Signal(syscall.SIGCONT)
	if code, err := paused.Exit(t.Context()); code != env.ExitFailed || err != nil {
		t.Errorf("a program that stood still while others got its lock: got exit %d, %v, want %d", code, err, env.ExitFailed)
	}
}
