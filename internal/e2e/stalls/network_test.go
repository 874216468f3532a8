package stalls

import (
	"crypto/tls"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

// network is what all cells with TLS share, or all cells without it.
type network struct {
	node      string // the address of the name server and router; only a full run has one
	clientTLS *tls.Config
	serverTLS *tls.Config
	env       []string // the same settings for Python programs
}

func newNetwork(t *testing.T, hasTLS bool) *network {
	n := new(network)
	var flags []string
	if hasTLS {
		ca := testcert.New(t, "stalls")
		cert, key := ca.Issue(t, "suite", "127.0.0.1")
		files, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: ca.File})
		must(t, err)
		n.clientTLS, n.serverTLS = files.Config(), files.Server()
		n.env = []string{"PCLUSTER_TLS_CA=" + ca.File, "PCLUSTER_TLS_CERT=" + cert, "PCLUSTER_TLS_KEY=" + key}
		flags = []string{"--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca.File, "--tls-ca", ca.File}
	}
	if *full {
		n.startNode(t, flags)
	}
	return n
}

var warning = regexp.MustCompile(`level=(WARN|ERROR).*`)

func (n *network) startNode(t *testing.T, flags []string) {
	nodes := spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir(), Profile: "wan", Flags: flags}
	t.Cleanup(func() {
		if t.Failed() && nodes.Size() > 0 {
			t.Logf("the node's last warnings:\n%s", strings.Join(warning.FindAllString(nodes.Tail(0), -1), "\n"))
		}
		must(t, nodes.Stop(syscall.SIGKILL))
	})
	must(t, nodes.Start(bounded(t), 1))
	n.node = nodes.Addresses()[0]
	n.env = append(n.env, "PCLUSTER_NS="+n.node)
}

// startPython starts a program of testdata, and returns a proxy for the object that controls it.
func (n *network) startPython(t *testing.T, program string, args ...string) *core.Proxy {
	cmd := exec.Command(e2e.Python(t), append([]string{"testdata/" + program}, args...)...)
	isUsersSetting := func(v string) bool { return strings.HasPrefix(v, "PCLUSTER_") || strings.HasPrefix(v, "PYRO_") }
	cmd.Env = append(slices.DeleteFunc(os.Environ(), isUsersSetting), n.env...)
	// The conformance suite has the module stock_tls.
	cmd.Env = append(cmd.Env, "PYTHONPATH="+e2e.Path("python")+string(os.PathListSeparator)+e2e.Path("internal/e2e/conformance/testdata"))
	p, err := spawn.Start(program, cmd)
	must(t, err)
	t.Cleanup(func() {
		must(t, p.End(syscall.SIGKILL))
		if t.Failed() {
			t.Logf("%s %v:\n%s", program, args, p.Tail())
		}
	})
	uri, err := p.Line(bounded(t), "ready")
	must(t, err)
	control := core.NewProxy(parseURI(t, uri), core.ProxyOptions{ConnectTimeout: generous})
	t.Cleanup(func() { control.Close() })
	return control
}

func parseURI(t *testing.T, text string) python.URI {
	uri, err := python.ParseURI(text)
	must(t, err)
	return uri
}
