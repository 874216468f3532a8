//go:build conformance

package conformance

import (
	"crypto/tls"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// nodes is a cluster of three.
type nodes struct {
	spawn.Cluster
	tlsEnv []string    // the variables that give a process its certificate; nil without mTLS
	tls    *tls.Config // the same for the test's own clients
	// serverHost is where Python servers listen if the nodes have machines of their own.
	serverHost string
}

func startNodes(t *testing.T, mTLS bool, flags ...string) *nodes {
	// With a quicker profile, a busy machine causes elections, after which calls may run again.
	n := &nodes{Program: e2e.Program(t), Dir: t.TempDir(), Profile: "wan", Flags: []string{"--gateway-expose", ".*"}}
	n.Flags = append(n.Flags, flags...)
	if mTLS {
		n.requireCertificates(t)
	}
	n.start(t)
	return n
}

// start starts the nodes, which end with the test.
func (n *nodes) start(t *testing.T) {
	t.Cleanup(func() {
		for i := 0; t.Failed() && i < n.Size(); i++ {
			t.Logf("node %d:\n%s", i, lastLines(n.Tail(i)))
		}
		must(t, n.Stop(syscall.SIGKILL))
	})
	must(t, n.Start(bounded(t), 3))
}

// requireCertificates makes a CA, and one certificate that nodes, servers and clients share.
func (n *nodes) requireCertificates(t *testing.T) {
	pki := filepath.Join(t.TempDir(), "pki")
	must(t, n.command(n.Program, "tls", "init", pki).Run())
	must(t, n.command(n.Program, "tls", "issue", pki, "suite", "--for", "server", "--host", "127.0.0.1,127.0.0.2,127.0.0.3").Run())
	ca, cert, key := filepath.Join(pki, "ca.pem"), filepath.Join(pki, "suite.pem"), filepath.Join(pki, "suite.key")
	n.Flags = append(n.Flags, "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca, "--tls-ca", ca)
	n.tlsEnv = []string{"PCLUSTER_TLS_CA=" + ca, "PCLUSTER_TLS_CERT=" + cert, "PCLUSTER_TLS_KEY=" + key}
	files, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: ca})
	must(t, err)
	n.tls = files.Config()
}

// clientOptions are those of the test's own clients of the name server.
func (n *nodes) clientOptions() naming.ClientOptions {
	return naming.ClientOptions{Proxy: core.ProxyOptions{TLS: n.tls}}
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
	cmd.Env = append(cmd.Env, n.tlsEnv...)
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
