package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// TestStreams runs the program with standard streams that do not work.
func TestStreams(t *testing.T) {
	t.Parallel()
	program := e2e.Program(t)
	t.Run("services", func(t *testing.T) { testServiceStreams(t, program) })
	t.Run("terminal", func(t *testing.T) { testTerminal(t, program) })
	t.Run("top", func(t *testing.T) { testTop(t, program) })
	t.Run("pipelines", func(t *testing.T) { testPipelines(t, program) })
}

// service returns a command that runs until it is stopped, and the address where it says that it is
// ready.
func service(t *testing.T, program, name string) (cmd *exec.Cmd, ready string) {
	t.Helper()
	port := testport.Reserve(t, devPorts...)
	args := map[string][]string{
		"server": {"server", "--data-dir", t.TempDir(), "--port", fmt.Sprint(port), "--raft-port", fmt.Sprint(port + 2),
			"--http-port", fmt.Sprint(port + 3), "--expect", "1", "--profile", "lan", "--log-level", "debug"},
		"dev":   {"dev", "--port", fmt.Sprint(port), "--log-level", "debug"},
		"serve": {"loadtest", "serve", "--alone", "--http-port", fmt.Sprint(port + 3)},
	}[name]
	cmd = exec.Command(program, args...)
	cmd.SysProcAttr = proctree.NoOrphan()
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Setsid = false, true // no terminal
	return cmd, fmt.Sprintf("http://localhost:%d/readyz", port+3)
}

// pipe returns the end of a pipe that a program can write to, whose reader is gone, or stands still
// and has left no room.
func pipe(t *testing.T, full bool) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	if !full {
		r.Close()
		return w
	}
	w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	for err == nil {
		_, err = w.Write(make([]byte, 1<<12))
	}
	w.Fd() // makes it blocking again, as a shell's pipe is
	return w
}

func testServiceStreams(t *testing.T, program string) {
	t.Parallel()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { full.Close() })
	for _, tt := range []struct {
		command, streams string
		output           *os.File
	}{
		{"server", "whose reader is gone", pipe(t, false)},
		{"server", "whose reader stands still", pipe(t, true)},
		{"server", "on a full disk", full},
		{"server", "that are closed", nil},
		{"dev", "whose reader is gone", pipe(t, false)},
		{"dev", "whose reader stands still", pipe(t, true)},
		{"serve", "whose reader is gone", pipe(t, false)},
		{"serve", "whose reader stands still", pipe(t, true)},
	} {
		t.Run(tt.command+" with streams "+tt.streams, func(t *testing.T) {
			cmd, ready := service(t, program, tt.command)
			if tt.output != nil {
				cmd.Stdout, cmd.Stderr = tt.output, tt.output
			} else {
				cmd.Args = append([]string{"sh", "-c", `exec "$0" "$@" <&- >&- 2>&-`}, cmd.Args...)
				cmd.Path = "/bin/sh"
			}
			ended := launch(t, cmd)
			awaitReady(t, ready, ended)
			cmd.Process.Signal(syscall.SIGHUP) // without a terminal nobody has gone
			awaitReady(t, ready, ended)
			cmd.Process.Signal(syscall.SIGTERM)
			if err := awaitEnd(t, ended); err != nil {
				t.Errorf("told to stop: got %v, want a clean end", err)
			}
		})
	}
}

// launch starts a command and returns where its end is told.
func launch(t *testing.T, cmd *exec.Cmd) <-chan error {
	t.Helper()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended, reaped := make(chan error, 1), make(chan struct{})
	go func() { defer close(reaped); ended <- cmd.Wait() }()
	t.Cleanup(func() { cmd.Process.Kill(); <-reaped })
	return ended
}

func awaitReady(t *testing.T, url string, ended <-chan error) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: deadline}
	for end := time.Now().Add(deadline); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		select {
		case err := <-ended:
			t.Fatalf("ended: %v", err)
		default:
		}
		if r, err := client.Get(url); err == nil {
			r.Body.Close()
			if r.StatusCode == http.StatusOK {
				return
			}
		}
	}
	t.Fatal("not ready")
}

func awaitEnd(t *testing.T, ended <-chan error) error {
	t.Helper()
	select {
	case err := <-ended:
		return err
	case <-time.After(deadline):
		t.Fatal("did not end")
		return nil
	}
}

// testPipelines looks at commands whose reader has seen enough, as in "ns list | head -1": they end
// without a word.
func testPipelines(t *testing.T, program string) {
	t.Parallel()
	cmd, ready := service(t, program, "server")
	ended := launch(t, cmd)
	awaitReady(t, ready, ended)
	ns := cmd.Args[5]
	for _, args := range [][]string{{"ns", "list"}, {"events", "sub", "$cluster.>"}, {"--help"}} {
		var complaints bytes.Buffer
		c := exec.Command(program, append(args, "--ns", "localhost:"+ns)...)
		c.Stdout, c.Stderr = pipe(t, false), &complaints
		done := launch(t, c)
		var err error
		for waiting := true; waiting; { // something happens until it has subscribed
			must(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--force", "--ns", "localhost:"+ns)
			select {
			case err = <-done:
				waiting = false
			default:
			}
		}
		e, ok := errors.AsType[*exec.ExitError](err)
		if !ok || e.Sys().(syscall.WaitStatus).Signal() != syscall.SIGPIPE || complaints.Len() > 0 {
			t.Errorf("%s: got %v, %q, want an end by SIGPIPE without a word", strings.Join(args, " "), err, &complaints)
		}
	}
}
