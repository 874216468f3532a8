package chaos

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// lockJob is a "pyro-cluster lock" or "elect" in a session of its own.
type lockJob struct {
	*exec.Cmd
	output   *bufio.Reader
	terminal *os.File // the master; nil without a terminal
}

// startLockJob runs a script under a lock.  prelude is shell code that runs before the program.
func startLockJob(t *testing.T, ns, verb, prelude, script string, onTerminal bool) *lockJob {
	t.Helper()
	j := &lockJob{Cmd: exec.Command("sh", "-c", prelude+`exec "$@"`, "sh",
		e2e.Program(t), verb, t.Name(), "--ttl", "5s", "--ns", ns, "--", "sh", "-c", script)}
	j.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: onTerminal}
	if onTerminal {
		j.terminal, j.Stdin = openTerminal(t)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	r.SetReadDeadline(time.Now().Add(2 * time.Minute))
	j.Stdout, j.Stderr, j.output = w, t.Output(), bufio.NewReader(r)
	j.WaitDelay = time.Second
	if err := j.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { j.Process.Kill(); j.Wait(); r.Close() })
	return j
}

func (j *lockJob) line(t *testing.T) string {
	t.Helper()
	line, err := j.output.ReadString('\n')
	if err != nil {
		t.Fatalf("output of the command: %q, %v", line, err)
	}
	return strings.TrimSpace(line)
}

func openTerminal(t *testing.T) (master, tty *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { master.Close() })
	if err := unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err == nil {
		tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tty.Close() })
	return master, tty
}

func TestLockCommand(t *testing.T) {
	ns := strings.Join(startCluster(t).Addresses(), ",")

	// The worker is a daemon that ignores SIGTERM.  It prints its process id and that of the script's parent.
	const script = `(setsid sh -c 'trap "" TERM HUP; echo $$ $0; exec sleep 60' $PPID &); sleep 60`
	for name, fault := range map[string]func(lock, parent int) error{
		"lock killed":       func(lock, _ int) error { return syscall.Kill(lock, syscall.SIGKILL) },
		"group killed":      func(lock, _ int) error { return syscall.Kill(-lock, syscall.SIGKILL) },
		"lock paused":       func(lock, _ int) error { return syscall.Kill(lock, syscall.SIGSTOP) },
		"lock terminated":   func(lock, _ int) error { return syscall.Kill(lock, syscall.SIGTERM) },
		"supervisor killed": func(_, parent int) error { return syscall.Kill(parent, syscall.SIGKILL) },
	} {
		for verb, onTerminal := range map[string]bool{"lock": true, "elect": false} {
			t.Run(fmt.Sprintf("%s,%s,terminal=%t", name, verb, onTerminal), func(t *testing.T) {
				t.Parallel()
				first := startLockJob(t, ns, verb, "", script, onTerminal)
				var worker, parent int
				if _, err := fmt.Sscan(first.line(t), &worker, &parent); err != nil {
					t.Fatal(err)
				}
				if p, err := os.FindProcess(worker); err == nil {
					defer p.Kill() // by a pidfd, so never another process
				}
				if err := fault(first.Process.Pid, parent); err != nil {
					t.Fatal(err)
				}
				check := fmt.Sprintf("if kill -0 %d 2>/dev/null; then echo runs; else echo gone; fi", worker)
				if got := startLockJob(t, ns, "lock", "", check, false).line(t); got != "gone" {
					t.Errorf("the old worker when the next holder starts: got %q, want gone", got)
				}
			})
		}
	}

	t.Run("ignored signals", func(t *testing.T) {
		t.Parallel()
		j := startLockJob(t, ns, "elect", `trap "" HUP INT; `,
			`trap "exit 9" USR2; kill -HUP $$; kill -INT $$; echo runs; sleep 60 & wait`, false)
		j.line(t)
		for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGUSR2} {
			j.Process.Signal(s)
		}
		if j.Wait(); j.ProcessState.ExitCode() != 9 {
			t.Errorf("got %v, want the exit code 9 that the last signal causes", j.ProcessState)
		}
	})

	t.Run("terminal and descriptors", func(t *testing.T) {
		t.Parallel()
		j := startLockJob(t, ns, "lock", "exec 3>&1; ", `read line; echo "$line" >&3; exec sleep 60`, true)
		j.terminal.WriteString("typed\n")
		if got := j.line(t); got != "typed" {
			t.Errorf("got %q, want what was typed", got)
		}
		j.terminal.WriteString("\x03")
		if j.Wait(); j.ProcessState.ExitCode() != 130 {
			t.Errorf("after Ctrl-C: got %v, want exit code 130", j.ProcessState)
		}
	})
}
