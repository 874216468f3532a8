//go:build machines

package machines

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
)

// The machines, and the addresses of the network that they share.
const (
	addressA = "10.77.0.1"
	addressB = "10.77.0.2"
	nobody   = "10.77.0.9" // a machine that is down
)

var program string

// TestMain connects the machines.
func TestMain(m *testing.M) {
	var err error
	if program, err = e2e.Compile("cmd/pyro-cluster"); err == nil {
		err = Connect(append([]string{addressA, addressB}, dualStack...)...)
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	m.Run()
}

// on returns a command that runs on a machine whose /etc/hosts has these lines.
func on(t *testing.T, machine string, hosts []string, command ...string) *exec.Cmd {
	t.Helper()
	file := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(file, []byte(strings.Join(append(hosts, "127.0.0.1 localhost", ""), "\n")), 0o644); err != nil {
		t.Fatal(err)
	}
	return Command(machine, append([]string{"sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, file}, command...)...)
}

// startNode starts a cluster of one on the first machine.
func startNode(t *testing.T, args ...string) {
	t.Helper()
	args = append([]string{program, "server", "--data-dir", filepath.Join(t.TempDir(), "data"), "--expect", "1", "--insecure"}, args...)
	p, err := spawn.Start("node", on(t, addressA, nil, args...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.End(syscall.SIGTERM); err != nil {
			t.Errorf("stop the node: %v", err)
		}
	})
	if _, err := p.Line(t.Context(), "ready"); err != nil {
		t.Fatal(err)
	}
}

// TestOwnName: installers of Debian and Ubuntu make 127.0.1.1 of a machine's own name, where no
// other node could reach it.
func TestOwnName(t *testing.T) {
	cmd := on(t, addressA, []string{"127.0.1.1 n1", addressB + " n2"},
		program, "server", "--data-dir", filepath.Join(t.TempDir(), "data"), "--host", "n1", "--expect", "2", "--join", "n1:9092,n2:9092", "--insecure")
	out, err := cmd.CombinedOutput()
	want := "pyro-cluster: server: --host n1 is 127.0.1.1 on this machine: nobody else can reach it: correct /etc/hosts, or give an address\n"
	if err == nil || string(out) != want {
		t.Errorf("got %v and %q, want %q", err, out, want)
	}
}

// TestBroadcast: a stock client on another machine finds a node that has an address for --host.
func TestBroadcast(t *testing.T) {
	startNode(t, "--host", addressA)
	out, err := on(t, addressB, nil, e2e.Python(t), "-c", "import Pyro5.api; print(Pyro5.api.locate_ns()._pyroUri)").CombinedOutput()
	if want := "PYRO:Pyro.NameServer@" + addressA + ":9090"; err != nil || strings.TrimSpace(string(out)) != want {
		t.Errorf("got %v and %q, want %q", err, out, want)
	}
}

// TestNameOfSeveralMachines: a name stands for each of its addresses, also if the first one is that
// of a machine that is down.
func TestNameOfSeveralMachines(t *testing.T) {
	startNode(t, "--host", addressA)
	hosts := []string{nobody + " nodes", addressA + " nodes"}
	for range 5 { // the order in which addresses are tried is random
		out, err := on(t, addressB, hosts, program, "ns", "list", "--ns", "nodes", "--timeout", "2s").CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
}
