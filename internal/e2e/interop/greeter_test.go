package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// TestGreeter runs the programs that the README shows, against `pyro-cluster dev`: each server with
// each client.
func TestGreeter(t *testing.T) {
	t.Parallel()
	port := devPort(t)
	env := []string{"PYRO_NS_HOST=localhost", fmt.Sprintf("PYRO_NS_PORT=%d", port)}
	dev := beside(t, "dev", "ready", exec.Command(e2e.Program(t), "dev", "--port", fmt.Sprint(port)))

	examples := "../../../examples/greeter/"
	golang := func(program string) *exec.Cmd {
		cmd := exec.Command(e2e.Build(t, "examples/greeter/"+program))
		cmd.Env = append(os.Environ(), env...)
		return cmd
	}
	pythonSide := func(script string) *exec.Cmd {
		path, err := filepath.Abs(examples + script)
		if err != nil {
			t.Fatal(err)
		}
		return command(t, env, path)
	}
	for _, server := range []struct {
		cmd    *exec.Cmd
		says   string
		leaves bool // when asked to stop; the Python one is a plain loop
	}{
		{golang("server"), "Hello, Irmen, says Go.", true},
		{pythonSide("server.py"), "Hello, Irmen, says Python.", false},
	} {
		p := startBeside(t, "server", server.cmd)
		e2e.AwaitLogged(t, p, "serving")
		shell := exec.Command(e2e.Program(t), "call", "PYRONAME:greeter", "say_hello", "Irmen")
		shell.Env = append(os.Environ(), env...)
		for _, client := range []*exec.Cmd{golang("client"), pythonSide("client.py"), shell} {
			out, err := client.CombinedOutput()
			if got := strings.TrimSpace(string(out)); err != nil || got != server.says {
				t.Errorf("%q: got %q, %v, want %q", client.Args, got, err, server.says)
			}
		}
		if server.leaves {
			if err := p.End(syscall.SIGTERM); err != nil {
				t.Error(err)
			}
		}
	}
	if err := dev.End(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
}

// startBeside starts a program, which ends with the test at the latest.
func startBeside(t *testing.T, name string, cmd *exec.Cmd) *spawn.Process {
	t.Helper()
	p, err := spawn.Start(name, cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.End(syscall.SIGKILL) })
	return p
}

// beside is like startBeside, but waits for the program's first line that begins with up.
func beside(t *testing.T, name, up string, cmd *exec.Cmd) *spawn.Process {
	t.Helper()
	p := startBeside(t, name, cmd)
	if _, err := p.Line(t.Context(), up); err != nil {
		t.Fatal(err)
	}
	return p
}

// devPort reserves all ports that dev listens on, and returns the first.
func devPort(t *testing.T) int {
	t.Helper()
	return testport.Reserve(t, 1, 2, 3, 100, 101, 102, 103, 200, 201, 202, 203)
}
