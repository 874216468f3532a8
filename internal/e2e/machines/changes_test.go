//go:build machines

package machines

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// dualStack are machines that also get an IPv6 address, and a name for both.
var dualStack = []string{"10.77.0.10", "10.77.0.11", "10.77.0.12", "10.77.0.13", "10.77.0.14", "10.77.0.15"}

const (
	firstNodes  = 4 // the machines that form the cluster, and that --join names
	stepTimeout = time.Minute
)

func hostName(machine int) string { return fmt.Sprintf("n%d.example.test", machine) }

// site runs nodes with mTLS on the machines of dualStack.  Their certificates have only the names.
type site struct {
	t     *testing.T
	pki   string
	acl   string
	hosts []string // lines of /etc/hosts
}

// node is a data directory, and the process that has last run on it.
type node struct {
	*spawn.Process
	name, dir string
	machine   int
}

func newSite(t *testing.T) *site {
	s := &site{t: t, pki: filepath.Join(t.TempDir(), "pki"), acl: filepath.Join(t.TempDir(), "acl.yaml")}
	// A command that gets no quick answer also asks other nodes, to which it is not local.
	s.must(os.WriteFile(s.acl, []byte("rules: [{who: anyone, may: all}]\n"), 0o644))
	s.run(exec.Command(program, "tls", "init", s.pki))
	for i, ipv4 := range dualStack {
		ipv6 := fmt.Sprint("fd77::", 10+i)
		s.must(run("ip -n " + ipv4 + " addr replace " + ipv6 + "/64 dev eth0 nodad"))
		s.hosts = append(s.hosts, ipv4+" "+hostName(i), ipv6+" "+hostName(i))
		s.run(exec.Command(program, "tls", "issue", s.pki, "--for", "node", hostName(i)))
	}
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) run(cmd *exec.Cmd) {
	s.t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %v: %s", cmd.Args, err, out)
	}
}

// command returns a command of the program for the machine of a node.
func (s *site) command(at *node, args ...string) *exec.Cmd {
	args = append(args, "--ns", "127.0.0.1", "--timeout", stepTimeout.String())
	return on(s.t, dualStack[at.machine], s.hosts, append([]string{program}, args...)...)
}

// create starts a node with an empty directory.
func (s *site) create(name string, machine int, flags ...string) *node {
	n := &node{name: name, dir: filepath.Join(s.t.TempDir(), "data"), machine: machine}
	s.start(n, flags...)
	return n
}

func (s *site) start(n *node, flags ...string) {
	var join []string
	for i := range firstNodes {
		join = append(join, hostName(i)+":9092")
	}
	files := filepath.Join(s.pki, hostName(n.machine))
	args := append([]string{
		program, "server", "--data-dir", n.dir, "--name", n.name, "--host", "", "--advertise", hostName(n.machine),
		"--join", strings.Join(join, ","), "--quorum-wait", "10m", "--acl-file", s.acl, "--insecure",
		"--node-cert", files + ".pem", "--node-key", files + ".key", "--node-ca", filepath.Join(s.pki, "ca.pem"),
	}, flags...)
	p, err := spawn.Start(n.name, on(s.t, dualStack[n.machine], s.hosts, args...))
	s.must(err)
	n.Process = p
	s.t.Cleanup(func() {
		p.End(syscall.SIGKILL)
		if strings.Contains(p.Tail(), "x509") {
			s.t.Errorf("%s has refused a certificate:\n%s", n.name, p.Tail())
		}
	})
}

func (s *site) awaitReady(nodes ...*node) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), stepTimeout)
	defer cancel()
	for _, n := range nodes {
		_, err := n.Line(ctx, "ready")
		s.must(err)
	}
}

func (s *site) awaitExit(n *node) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), stepTimeout)
	defer cancel()
	_, err := n.Exit(ctx)
	s.must(err)
}

func (s *site) restart(n *node, flags ...string) {
	s.t.Helper()
	s.must(n.Signal(syscall.SIGTERM))
	s.awaitExit(n)
	s.start(n, flags...)
	s.awaitReady(n)
}

// TestChanges follows each row of "Change a running cluster" in the manual, while one member is frozen.
// The upgrade keeps the program; package chaos upgrades real releases.
func TestChanges(t *testing.T) {
	s := newSite(t)
	expect := fmt.Sprint("--expect=", firstNodes)
	a, b, c, frozen := s.create("a", 0, expect), s.create("b", 1, expect), s.create("c", 2, expect), s.create("frozen", 3, expect)
	s.awaitReady(a, b, c, frozen)
	s.must(frozen.Signal(spawn.Pause))

	t.Log("add a node")
	added := s.create("added", 4)
	s.awaitReady(added)

	t.Log("stop a node, upgrade, and roll back")
	s.restart(a, "--hold-format")
	s.restart(a)

	t.Log("move leadership")
	s.run(s.command(a, "cluster", "transfer", "--to", b.name))

	t.Log("replace a disk")
	s.must(b.End(syscall.SIGKILL))
	b = s.create(b.name, b.machine, expect)
	s.awaitReady(b)

	t.Log("change a node's address")
	vacated := added.machine
	added.machine = 5
	s.restart(added)

	t.Log("replace a machine at another address, and remove nodes")
	successor := s.create("successor", vacated)
	s.awaitReady(successor)
	for _, n := range []*node{a, c, added} {
		s.run(s.command(b, "cluster", "remove", n.name))
		s.awaitExit(n)
	}

	t.Log("the member that has missed it all elects a node that it has never heard of")
	s.run(s.command(b, "ns", "register", "kept", "PYRO:kept@127.0.0.1:1"))
	s.must(spawn.EndAll(syscall.SIGKILL, b.Process, successor.Process, frozen.Process))
	s.start(successor)
	s.start(frozen)
	s.awaitReady(successor, frozen)
	s.run(s.command(frozen, "ns", "lookup", "kept"))
}
