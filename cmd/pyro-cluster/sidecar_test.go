package main

import (
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// sidecarPod is a sidecar for the stock bank of examples/replicated.
type sidecarPod struct {
	*command
	port int // the server's; the next one has the probes
}

func startSidecar(t *testing.T, ns string, flags ...string) sidecarPod {
	port := testport.Reserve(t, 1)
	args := []string{"sidecar", "bank", "PYRO:bank@" + join("localhost", port), "--ns", ns, "--ttl=1h", "--http-port", strconv.Itoa(port + 1)}
	return sidecarPod{start(t, append(args, flags...)...), port}
}

func (p sidecarPod) startServer(variables ...string) (kill func()) {
	server := exec.Command(e2e.Python(p.t), "../../examples/replicated/bank.py", "localhost", strconv.Itoa(p.port))
	server.Env = append(server.Environ(), variables...)
	if err := server.Start(); err != nil {
		p.t.Fatal(err)
	}
	kill = func() {
		server.Process.Kill()
		server.Wait()
	}
	p.t.Cleanup(kill)
	return kill
}

// await waits until the answer of /readyz contains want.
func (p sidecarPod) await(want string) {
	p.t.Helper()
	eventually(p.t, "/readyz", want, func() string {
		if got := probe(p.t, p.port+1, "/readyz"); !strings.Contains(got, want) {
			return got
		}
		return want
	})
}

func TestSidecarGroup(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	ns := startAlone(t)
	wantNoGroup := func(when string) {
		if names := must(t, "ns", "list", "--ns", ns); strings.Contains(names, "bank") {
			t.Errorf("%s: got the names\n%s", when, names)
		}
	}
	p := startSidecar(t, ns)
	p.await("503 not ready: waiting for the server")
	wantNoGroup("before the server runs")
	kill := p.startServer()
	p.await("200 ok")
	must(t, "call", "PYRONAME:bank", "balances", "--ns", ns)
	kill()
	p.await("503 not ready: the nodes cannot reach")
	p.startServer()
	p.await("200 ok")
	if r := p.stop(); r.code != env.ExitOK {
		t.Errorf("stop: got %+v", r)
	}
	wantNoGroup("after the sidecar has stopped")
}

func TestSidecarReplicated(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	ns := startAlone(t)
	deposit := func(want string) {
		t.Helper()
		if got := must(t, "call", "PYRONAME:bank", "deposit", "joe", "1", "--ns", ns, "--timeout=1m"); got != want {
			t.Errorf("balance: got %s, want %s", got, want)
		}
	}
	typo := startSidecar(t, ns, "--state=getstate,set_state")
	typo.startServer()
	typo.await(`has no method "getstate"`)
	typo.stop()

	first := startSidecar(t, ns, "--state=get_state,set_state")
	kill := first.startServer()
	first.await("200 ok")
	deposit("1")
	kill() // a restarted server is empty, and has the same URI
	first.await("503")
	first.startServer()
	first.await("200 ok")
	deposit("2")

	must(t, "call", "PYRO:Pyro.Replicator@"+ns, "suspend", "bank") // as a restore does
	first.stop()
	second := startSidecar(t, ns, "--state=get_state,set_state")
	second.startServer()
	second.await("503 not ready: not in sync: suspended")
	must(t, "replicate", "resume", "bank", "--ns", ns, "--timeout=1m")
	second.await("200 ok")
	deposit("3")
}

// An empty server has created the object.  One with data keeps it, and the advice works.
func TestSidecarKeepsData(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	ns, dir := startAlone(t), t.TempDir()
	empty := startSidecar(t, ns, "--state=get_state,set_state")
	empty.startServer()
	empty.await("200 ok")
	must(t, "call", "PYRONAME:bank", "deposit", "joe", "1", "--ns", ns, "--timeout=1m")

	full := startSidecar(t, ns)
	full.stop()
	full.startServer()
	uri := "PYRO:bank@" + join("localhost", full.port)
	eventually(t, "the server", "up", func() string {
		conn, err := net.Dial("tcp", join("localhost", full.port))
		if err != nil {
			return err.Error()
		}
		conn.Close()
		return "up"
	})
	must(t, "call", uri, "deposit", "joe", "1000", "--timeout=1m")
	full.command = start(t, "sidecar", "bank", uri, "--ns", ns, "--state=get_state,set_state", "--http-port", strconv.Itoa(full.port+1))
	full.await("joining would overwrite it")
	full.await("To discard the object's state instead")

	wantBalance := func(want string) {
		t.Helper()
		if got := must(t, "call", "PYRONAME:bank", "deposit", "joe", "0", "--ns", ns, "--timeout=1m"); got != want {
			t.Errorf("balance: got %s, want %s", got, want)
		}
	}
	empty.stop()
	ended, replaced := filepath.Join(dir, "ended"), filepath.Join(dir, "replaced")
	must(t, "replicate", "end", "bank", "--force", "--file", ended, "--ns", ns, "--timeout=1m")
	full.await("200 ok")
	wantBalance("1000")
	must(t, "replicate", "load", "bank", ended, "--backup", replaced, "--ns", ns, "--timeout=1m")
	wantBalance("1")
	must(t, "replicate", "load", "bank", replaced, "--backup", replaced+"2", "--ns", ns, "--timeout=1m")
	wantBalance("1000")
}

// "pip install Pyro5" does not install msgpack, which the command line uses.
func TestSidecarServerWithoutMsgpack(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	ns, dir := startAlone(t), t.TempDir()
	writeFile(t, filepath.Join(dir, "msgpack.py"), "raise ImportError")
	p := startSidecar(t, ns, "--state=get_state,set_state")
	p.startServer("PYTHONPATH=" + dir)
	p.await("200 ok")
	call := []string{"call", "PYRONAME:bank", "deposit", "joe", "1", "--ns", ns, "--timeout=1m"}
	if r := cli(t, call...); !strings.Contains(r.stderr, "the package msgpack") {
		t.Errorf("got %+v, want an error that names msgpack", r)
	}
	if got := must(t, append(call, "--serializer=serpent")...); got != "1" {
		t.Errorf("with serpent: got the balance %s, want 1", got)
	}
}

func TestSidecarExpandsPodIP(t *testing.T) {
	t.Parallel()
	const arg = "PYRO:bank@{ip}.shop.invalid:7000"
	var f sidecarFlags
	uri, err := f.serverURI(arg, "10.0.0.7")
	if err != nil || uri.Host != "10-0-0-7.shop.invalid" || f.httpHost != "10.0.0.7" {
		t.Errorf("got %v, %v, and probes on %q", uri, err, f.httpHost)
	}
	if _, err := f.serverURI(arg, ""); err == nil {
		t.Error("got no error without POD_IP")
	}
}

func TestSidecarUsage(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"PYRO:bank@localhost:1 PYRO:bank@localhost:2": "NAME is",
		"bank PYRONAME:bank":                          "give PYRO:object@host:port",
		"bank PYRO:bank@0.0.0.0:1":                    "a host that the nodes can reach",
		"bank PYRO:bank@localhost:1 --state=get":      "--state is",
		"bank PYRO:bank@localhost:1 --state=":         "--state is",
		"bank PYRO:bank@localhost:1 --ttl=0":          "--ttl is",
		"bank PYRO:bank@localhost:1 --http-port=-1":   "--http-port is",
	} {
		if r := cli(t, strings.Fields("sidecar "+args)...); r.code != env.ExitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("%s: got %+v, want a usage error with %q", args, r, want)
		}
	}
}

// Without the lock, two sidecars could create the object at once, and one server's data would be overwritten.
func TestSidecarNeedsItsLockToCreateTheObject(t *testing.T) {
	t.Parallel()
	tier.Long(t)
	ns := startAlone(t)
	setRules := func(more string) {
		rules := `rules: [{who: anyone, may: [admin, "register:bank*", "lookup:bank*"]` + more + `}]`
		must(t, "acl", "set", savedFile(t, "rules.yaml", rules), "--ns", ns, "--timeout=1m")
	}
	setRules(", may not: lock")
	first := startSidecar(t, ns, "--state=get_state,set_state")
	first.startServer()
	first.await("may not lock:bank.members")
	setRules("")
	first.await("200 ok")

	setRules(", may not: lock")
	second := startSidecar(t, ns, "--state=get_state,set_state")
	second.startServer()
	second.await("200 ok")
}
