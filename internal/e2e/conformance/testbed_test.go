//go:build conformance

package conformance

import (
	"errors"
	"fmt"
	"math/bits"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// serverKind is a kind of server, or a set of them.
type serverKind uint

const (
	goGroup          serverKind = 1 << iota // naming.Serve
	goSerial                                // naming.Serve of a Serial object
	pythonGroup                             // pc.serve
	stockGroup                              // stock Pyro5 with sidecars
	goActive                                // replica.Serve
	goPrimary                               // replica.Serve with Primary
	pythonReplicated                        // pc.serve(replicated=True)
	stockActive                             // stock Pyro5 under "replicate"
	stockPrimary                            // stock Pyro5 with "sidecar --state"

	groups       = goGroup | goSerial | pythonGroup | stockGroup
	activeMode   = goActive | stockActive
	primaryMode  = goPrimary | pythonReplicated | stockPrimary
	replicated   = activeMode | primaryMode
	goServers    = goGroup | goSerial | goActive | goPrimary
	stockServers = stockGroup | stockActive | stockPrimary
	allServers   = groups | replicated
)

func (k serverKind) String() string {
	return [...]string{"go-group", "go-serial", "python-group", "stock-group", "go-active", "go-primary",
		"python-replicated", "stock-active", "stock-primary"}[bits.TrailingZeros(uint(k))]
}

func (k serverKind) in(set serverKind) bool { return k&set != 0 }

// testbed is one object with its servers and clients.
type testbed struct {
	nodes   *nodes
	kind    serverKind
	name    string
	dir     string // has the journal and the gates
	members []*member
	clients []*client
	owner   *testing.T // the test with which the processes end
}

// member is a server.  It keeps its port across restarts.
type member struct {
	port            int
	server, sidecar *spawn.Process
}

var objects atomic.Int64

func newTestbed(t *testing.T, n *nodes, kind serverKind, members int, clients clientKind, switches ...string) *testbed {
	w := &testbed{nodes: n, kind: kind, name: fmt.Sprintf("object%d", objects.Add(1)), dir: t.TempDir(), owner: t}
	for _, file := range append([]string{"journal"}, switches...) {
		must(t, os.WriteFile(filepath.Join(w.dir, file), nil, 0o600))
	}
	var uris []string
	for i := range members {
		w.members = append(w.members, &member{port: reservePort(t)})
		w.start(t, i, 1)
		uris = append(uris, w.uri(i))
	}
	if kind == stockActive {
		n.admin(t, append([]string{"replicate", w.name, "--mode", "active", "--state", "get_state,set_state"}, uris...)...)
	}
	w.connect(t, clients)
	return w
}

// reservePort returns a port that is the test's, together with the next one.
func reservePort(t *testing.T) int {
	port, claim, err := spawn.ClaimPort()
	must(t, err)
	t.Cleanup(func() { claim.Close() })
	return port
}

func (w *testbed) uri(i int) string {
	return fmt.Sprintf("PYRO:%s@127.0.0.1:%d", w.name, w.members[i].port)
}

// spawn starts a process that ends with the testbed.
func (w *testbed) spawn(t *testing.T, name string, cmd *exec.Cmd) *spawn.Process {
	p, err := spawn.Start(name, cmd)
	must(t, err)
	w.owner.Cleanup(func() {
		must(w.owner, p.End(syscall.SIGKILL))
		if w.owner.Failed() {
			w.owner.Logf("%s of %s:\n%s", name, w.name, lastLines(p.Tail()))
		}
	})
	return p
}

// launch starts member i in a version of the service, and does not wait.
func (w *testbed) launch(t *testing.T, i, version int) {
	m := w.members[i]
	args := []string{e2e.Python(t), "testdata/service.py"}
	if w.kind.in(goServers) {
		args = []string{e2e.Build(t, "internal/e2e/conformance/service")}
	}
	args = append(args, "--kind", w.kind.String(), "--name", w.name, "--port", strconv.Itoa(m.port),
		"--member", strconv.Itoa(i), "--version", strconv.Itoa(version), "--dir", w.dir)
	if w.nodes.serverHost != "" {
		args = append(args, "--host", w.nodes.serverHost)
	}
	m.server = w.spawn(t, fmt.Sprint("member ", i), w.nodes.command(args[0], args[1:]...))
}

// start starts member i in a version of the service, and waits until it is ready.
func (w *testbed) start(t *testing.T, i, version int) {
	t.Helper()
	w.launch(t, i, version)
	m := w.members[i]
	_, err := m.server.Line(bounded(t), "ready")
	must(t, err)
	if !w.kind.in(stockGroup | stockPrimary) {
		return
	}
	probes := strconv.Itoa(m.port + 1)
	args := []string{"sidecar", w.name, w.uri(i), "--http-port", probes}
	if w.kind == stockPrimary {
		args = append(args, "--state", "get_state,set_state")
	} else {
		args = append(args, "--new-contract")
	}
	m.sidecar = w.spawn(t, fmt.Sprint("sidecar ", i), w.nodes.command(w.nodes.Program, args...))
	eventually(t, "the sidecar is ready", func() bool {
		r, err := http.Get("http://127.0.0.1:" + probes + "/readyz")
		return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
	})
}

// stop sends a signal to member i, first to its sidecar, and waits for its end.
func (w *testbed) stop(t *testing.T, i int, s syscall.Signal) {
	t.Helper()
	m := w.members[i]
	if err := errors.Join(spawn.EndAll(s, m.sidecar), m.server.End(s)); err != nil {
		t.Error(err)
	}
}

// roll restarts the members gracefully, one at a time, in a version of the service.
func (w *testbed) roll(t *testing.T, version int) {
	t.Helper()
	for i := range w.members {
		w.stop(t, i, syscall.SIGTERM)
		w.start(t, i, version)
	}
}

// each runs a subtest for each client, side by side, and waits for them.
func (w *testbed) each(t *testing.T, test func(t *testing.T, c *client)) {
	var all sync.WaitGroup
	for _, c := range w.clients {
		all.Go(func() { t.Run(c.kind.String(), func(t *testing.T) { test(t, c) }) })
	}
	all.Wait()
}
