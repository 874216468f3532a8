package chaos

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// TestBankExample kills the servers of examples/bank while a client moves money, and then while a
// stock Python client saves some, whose calls a node passes on.  Both end with an error if a call
// fails, or does not run exactly once.
func TestBankExample(t *testing.T) {
	t.Parallel()
	c := start(t, &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir(), Flags: []string{"--route", "bank"}})
	server, client := e2e.Build(t, "examples/bank/server"), e2e.Build(t, "examples/bank/client")
	host, port, err := net.SplitHostPort(c.Addresses()[0])
	if err != nil {
		t.Fatal(err)
	}
	launch := func(name string, cmd *exec.Cmd) *spawn.Process { return launchBy(t, host, port, name, cmd) }
	line := func(p *spawn.Process, prefix string) {
		t.Helper()
		if _, err := p.Line(t.Context(), prefix); err != nil {
			t.Fatal(err)
		}
	}
	servers := make([]*spawn.Process, 3)
	start := func(which ...int) {
		for _, i := range which {
			servers[i] = launch(fmt.Sprint("server", i+1), exec.Command(server))
		}
		for _, i := range which {
			e2e.AwaitLogged(t, servers[i], "serving")
		}
	}
	start(0, 1, 2)
	strike := func(p *spawn.Process, which ...int) {
		t.Helper()
		for _, i := range which {
			if err := servers[i].End(syscall.SIGKILL); err != nil {
				t.Error(err)
			}
		}
		start(which...)
		line(p, "") // it goes on
	}
	mover := launch("client", exec.Command(client))
	line(mover, "100 transfers")
	strike(mover, 0)
	strike(mover, 0, 1, 2)
	if err := mover.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code, err := mover.Exit(t.Context()); code != 0 || err != nil {
		t.Errorf("the client ended with code %d, %v, want 0", code, err)
	}

	saver := launch("client.py", pythonCommand(t, "../../../examples/bank/client.py"))
	line(saver, "100 saved")
	for i := range servers { // one of them has the client
		strike(saver, i)
	}
	strike(saver, 0, 1, 2)
}

// launchBy starts a program that asks the node at an address for names.
func launchBy(t *testing.T, host, port, name string, cmd *exec.Cmd) *spawn.Process {
	t.Helper()
	cmd.Env = []string{"PYRO_NS_HOST=" + host, "PYRO_NS_PORT=" + port}
	return launch(t, name, cmd)
}

// TestBankIsRestored loses all nodes with their disks.  A backup that was made while money moved
// has the money.  A server of the bank that runs all the time knows of later calls, and must end.
func TestBankIsRestored(t *testing.T) {
	t.Parallel()
	c := start(t, &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()})
	server, client := e2e.Build(t, "examples/bank/server"), e2e.Build(t, "examples/bank/client")
	host, port, err := net.SplitHostPort(c.Addresses()[0])
	if err != nil {
		t.Fatal(err)
	}
	launch := func(program, awaited string) *spawn.Process {
		t.Helper()
		p := launchBy(t, host, port, filepath.Base(program), exec.Command(program))
		e2e.AwaitLogged(t, p, awaited)
		p.Skip()
		return p
	}
	old, mover := launch(server, "serving"), launch(client, "100 transfers")
	file := filepath.Join(t.TempDir(), "backup")
	run(t, c, "backup", "save", file, "--ns", c.Addresses()[1])
	if _, err := mover.Line(t.Context(), ""); err != nil { // it goes on
		t.Fatal(err)
	}
	mover.End(syscall.SIGKILL)

	loseDisks(t, c, file)
	if code, err := old.Exit(t.Context()); code == 0 || err != nil {
		t.Errorf("the server that knows later calls ended with code %d, %v, want an error", code, err)
	}
	launch(server, "serving")
	if got := run(t, c, "call", "PYRONAME:bank", "total", "--ns", c.Addresses()[2]); got != "4000" {
		t.Errorf("money in the bank: got %s, want 4000", got)
	}
}

// run runs a command of the program, and returns what it prints.
func run(t *testing.T, c *spawn.Cluster, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), c.Program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%q: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// loseDisks kills all nodes and removes their data.  Then a backup becomes a new cluster at the
// same addresses.
func loseDisks(t *testing.T, c *spawn.Cluster, backup string) {
	t.Helper()
	for i := range c.Size() {
		if err := errors.Join(c.Kill(i), os.RemoveAll(c.DataDir(i))); err != nil {
			t.Fatal(err)
		}
	}
	run(t, c, "restore", backup, "--data-dir", c.DataDir(0))
	for i := range c.Size() {
		if err := errors.Join(c.Launch(i), c.AwaitReady(t.Context(), i)); err != nil {
			t.Fatal(err)
		}
	}
}
