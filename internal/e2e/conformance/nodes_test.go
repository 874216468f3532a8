//go:build conformance

package conformance

import (
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
)

// nodes is a cluster of three.
type nodes struct{ spawn.Cluster }

func startNodes(t *testing.T) *nodes {
	// With a quicker profile, a busy machine causes elections, after which calls may run again.
	n := &nodes{spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir(), Profile: "wan", Flags: []string{"--gateway-expose", ""}}}
	t.Cleanup(func() {
		for i := 0; t.Failed() && i < n.Size(); i++ {
			t.Logf("node %d:\n%s", i, lastLines(n.Tail(i)))
		}
		must(t, n.Stop(syscall.SIGKILL))
	})
	must(t, n.Start(bounded(t), 3))
	return n
}

func lastLines(output string) string {
	lines := strings.SplitAfter(output, "\n")
	return strings.Join(lines[max(0, len(lines)-15):], "")
}

// command returns a command that finds the nodes, and has none of the user's settings.
func (n *nodes) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "PCLUSTER_") || strings.HasPrefix(v, "PYRO_") })
	cmd.Env = append(cmd.Env, "PCLUSTER_NS="+strings.Join(n.Addresses(), ","), "PYTHONPATH="+e2e.Path("python"))
	return cmd
}

// admin runs a command of pyro-cluster, which must succeed.
func (n *nodes) admin(t *testing.T, args ...string) string {
	t.Helper()
	out, err := n.command(n.Program, append(args, "--timeout", generous.String())...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// status returns what "cluster status" prints, and whether it finds all well.
func (n *nodes) status() (text string, well bool) {
	out, err := n.command(n.Program, "cluster", "status").CombinedOutput()
	return string(out), err == nil
}

// httpAddress returns where node i has its gateway.
func (n *nodes) httpAddress(i int) string {
	clients := netip.MustParseAddrPort(n.Addresses()[i])
	return netip.AddrPortFrom(clients.Addr(), clients.Port()+3).String()
}
