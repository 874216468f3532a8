package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// emptyPreamble is how a connection between nodes begins, with nothing in it: one who is let in
// hears that it is malformed.
const emptyPreamble = "PCLN\x02\x00\x00"

// greetNode sends an empty preamble and returns the answer.
func greetNode(t *testing.T, c net.Conn) string {
	t.Helper()
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(deadline)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(c, emptyPreamble); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(c)
	if err != nil && len(answer) == 0 {
		t.Fatal(err)
	}
	return strings.TrimRight(string(answer), "\x00") // a lineage that is empty, and no entry
}

// TestRecipe makes certificates by the commands in docs/operate/security.md.  A node with that of a node
// joins; the others, of the same CA, are kept out by the program that is given them, and by
// the cluster if another program shows them.
func TestRecipe(t *testing.T) {
	t.Parallel()
	doc, err := os.ReadFile("../../docs/operate/security.md")
	if err != nil {
		t.Fatal(err)
	}
	recipe := regexp.MustCompile("(?s)```sh\n(pyro-cluster tls .*?)```").FindSubmatch(doc)
	if recipe == nil {
		t.Fatal("docs/operate/security.md has no commands that begin with pyro-cluster tls")
	}
	dir := t.TempDir()
	pki := filepath.Join(dir, "pki")
	for line := range strings.Lines(string(recipe[1])) {
		args := strings.Fields(strings.Replace(line, " pki", " "+pki, 1))
		must(t, args[1:]...)
	}
	p := testport.Reserve(t, 1, 2)
	node := func(i int, name string, args ...string) []string {
		return append([]string{"server", "--data-dir", filepath.Join(dir, fmt.Sprint("data", i)), "--port", "0", "--raft-port", fmt.Sprint(p + i), "--http-port", "0",
			"--profile", "lan", "--node-cert", filepath.Join(pki, name+".pem"), "--node-key", filepath.Join(pki, name+".key"), "--node-ca", filepath.Join(pki, "ca.pem")}, args...)
	}
	first := start(t, node(0, "n1", "--expect", "1")...)
	ns := first.line("URI = ")
	first.line("ready")
	join := []string{"--join", fmt.Sprintf("localhost:%d", p)}
	start(t, node(1, "n2", join...)...).line("ready")

	for _, name := range []string{"bank", "joe"} {
		want := fmt.Sprintf(`not a certificate of a node: that of %q lacks URI:pyro-cluster:node in subjectAltName: issue one that has it, if this is to be a node`, name)
		if r := cli(t, node(2, name, join...)...); r.code != env.ExitUsage || !strings.HasSuffix(r.lastLine(), want) {
			t.Errorf("node with the certificate of %s: exit %d, %q; want 2 and ... %q", name, r.code, r.lastLine(), want)
		}
		files, err := certs.Open(certs.Options{Cert: filepath.Join(pki, name+".pem"), Key: filepath.Join(pki, name+".key"), CA: filepath.Join(pki, "ca.pem")})
		if err != nil {
			t.Fatal(err)
		}
		config := files.Config().Clone()
		config.ServerName = "localhost"
		c, err := tls.Dial("tcp", fmt.Sprintf("localhost:%d", p), config)
		if err != nil {
			t.Fatal(err)
		}
		if got := greetNode(t, c); !strings.HasSuffix(got, want) {
			t.Errorf("%s among the nodes: got %q, want ... %q", name, got, want)
		}
	}
	uri := uriOf(t, ns)
	publishedNodes(t, fmt.Sprintf("%s:%d", uri.Host, uri.Port), 2)
}

// writer registers names, one after the other, until it is stopped.
type writer struct {
	client *naming.Client
	stop   context.CancelFunc
	done   sync.WaitGroup
	names  []string // the acknowledged names
	err    error    // the first failure
}

func startWriter(t *testing.T, nodes []string) *writer {
	t.Helper()
	client, err := naming.NewClient(nodes, naming.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	w := &writer{client: client, stop: stop}
	w.done.Go(func() {
		for ctx.Err() == nil {
			name := fmt.Sprint("name", len(w.names))
			call, cancel := context.WithTimeout(context.Background(), deadline)
			err := client.Register(call, name, python.URI{Protocol: "PYRO", Object: name, Host: "h", Port: 1}, naming.RegisterOptions{})
			cancel()
			if err != nil {
				w.err = fmt.Errorf("register %s: %w", name, err)
				return
			}
			w.names = append(w.names, name)
		}
	})
	t.Cleanup(func() {
		stop()
		w.done.Wait()
		client.Close()
	})
	return w
}

// check stops the writer and looks for what was acknowledged.
func (w *writer) check(t *testing.T) {
	t.Helper()
	w.stop()
	w.done.Wait()
	if w.err != nil {
		t.Error(w.err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	there, err := w.client.List(ctx, naming.Query{Prefix: "name"})
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for name := range there {
		found[name] = true
	}
	for _, name := range w.names {
		if !found[name] {
			t.Errorf("%s was acknowledged, and is lost", name)
		}
	}
	t.Logf("%d writes", len(w.names))
}

// TestSwitchOnTLS switches mutual TLS on, and off again, in a cluster of three processes that is
// written to all the time.
func TestSwitchOnTLS(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	ca := testcert.New(t, "ca")
	cert, key := ca.Issue(t, "node", "127.0.0.1", "127.0.0.2", "127.0.0.3", cluster.DefaultNodeURI)
	certificates := []string{"--node-cert", cert, "--node-key", key, "--node-ca", ca.File}
	optional := append(certificates[:len(certificates):len(certificates)], "--node-tls", "optional")

	ctx, cancel := context.WithTimeout(t.Context(), 2*deadline)
	defer cancel()
	c := &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()}
	t.Cleanup(func() { c.Stop(syscall.SIGKILL) })
	if err := c.Start(ctx, 3); err != nil {
		t.Fatal(err)
	}
	ns := strings.Join(c.Addresses(), ",")
	nodes := publishedNodes(t, ns, 3)
	plain := func() string {
		var each []string
		for _, n := range nodes {
			_, rest, _ := strings.Cut(fetch(t, "http://"+n.HTTPAddress+"/metrics"), "\npyro_node_plain_connections ")
			number, _, _ := strings.Cut(rest, "\n")
			each = append(each, number)
		}
		return strings.Join(each, " ")
	}
	greetPlain := func() string {
		conn, err := net.Dial("tcp", nodes[0].RaftAddress)
		if err != nil {
			t.Fatal(err)
		}
		return greetNode(t, conn)
	}
	if slices.Contains(strings.Fields(plain()), "0") {
		t.Errorf("without TLS: got %s plain connections, want some at each node", plain())
	}
	w := startWriter(t, c.Addresses())
	// update restarts the nodes with other flags, one after the other, as a StatefulSet does: the
	// next when the last is ready.
	update := func(flags ...string) {
		t.Helper()
		c.Flags = flags
		for i := range c.Size() {
			if err := c.End(i, syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			if err := c.Launch(i); err != nil {
				t.Fatal(err)
			}
			if err := c.AwaitReady(ctx, i); err != nil {
				t.Fatalf("node %d with %v: %v", i, flags, err)
			}
		}
	}
	update(optional...)
	eventually(t, "plain connections after the first step", "0 0 0", plain)
	if got := greetPlain(); !strings.HasSuffix(got, "malformed preamble") {
		t.Errorf("without TLS after the first step: got %q, want to be let in", got)
	}
	update(certificates...)
	if got := greetPlain(); !strings.Contains(got, "this node takes TLS alone") {
		t.Errorf("without TLS after the second step: got %q", got)
	}
	update(optional...)
	update()
	if slices.Contains(strings.Fields(plain()), "0") {
		t.Errorf("back: got %s plain connections, want some at each node", plain())
	}
	w.check(t)
}

// TestOptionalTLS has a node that asks for certificates take clients that have not changed over
// yet, and count them.
func TestOptionalTLS(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "ca")
	cert, key := ca.Issue(t, "node", "localhost", "127.0.0.1", "::1")
	httpPort := testport.Reserve(t)
	node := start(t, oneNode(t.TempDir(), "--http-port", fmt.Sprint(httpPort), "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", ca.File, "--tls", "optional", "--log-level", "info")...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	ns := join(uri.Host, uri.Port)
	must(t, "ns", "register", "bank", "PYRO:bank@localhost:7000", "--ns", ns, "--tls-ca", ca.File, "--tls-cert", cert, "--tls-key", key)
	const opened = "pyro_server_plain_connections_opened_total"
	if got, _ := scrape(t, httpPort); got[opened] != 0 || got["pyro_server_connections_opened_total"] == 0 {
		t.Errorf("clients with TLS: got %v connections, %v without TLS", got["pyro_server_connections_opened_total"], got[opened])
	}
	must(t, "ns", "lookup", "bank", "--ns", ns)
	if got, _ := scrape(t, httpPort); got[opened] == 0 {
		t.Error("a client without TLS is not counted")
	}
	if r := node.stop(); strings.Count(r.stderr, "client without TLS") != 1 {
		t.Errorf("the log names the client's host not once: %s", r.stderr)
	}
}

// TestCertificateCommands: what "pyro-cluster tls" prints, and how it refuses.
func TestCertificateCommands(t *testing.T) {
	t.Parallel()
	pki := filepath.Join(t.TempDir(), "pki")
	must(t, "tls", "init", pki, "--days", "10")
	for _, step := range []struct {
		args []string
		code int
		want string // in what it prints
	}{
		{[]string{"issue", pki, "joe", "ann", "--days", "3"}, env.ExitOK, "ann   client"},
		{[]string{"issue", pki, "joe"}, env.ExitFailed, "joe.pem exists already: renew it with"},
		{[]string{"issue", pki, "joe", "--replace"}, env.ExitOK, "joe   client"},
		{[]string{"issue", pki, "10.0.0.7", "--for", "server", "--host", "*.example.org"}, env.ExitOK, "*.example.org,localhost,10.0.0.7,127.0.0.1,::1"},
		{[]string{"issue", pki}, env.ExitUsage, "want a DIR and at least one NAME"},
		{[]string{"issue", pki, "bob", "--host", "bob"}, env.ExitUsage, "--host is for servers and nodes"},
		{[]string{"issue", pki, "bob", "--days", "0"}, env.ExitUsage, "--days is 0"},
		{[]string{"issue", pki, "bob", "--tls-ca", "ca.pem"}, env.ExitUsage, "--tls-ca means nothing here"},
		{[]string{"renew", pki}, env.ExitOK, "no certificate expires soon"},
		{[]string{"renew", pki, "ann", "--days", "5", "-o", "json"}, env.ExitOK, `"for": "client"`},
		{[]string{"renew", pki, "bob"}, env.ExitNotFound, `see "pyro-cluster tls list"`},
		{[]string{"list", pki}, env.ExitOK, "valid"},
		{[]string{"list", pki + "2"}, env.ExitNotFound, `make one with "pyro-cluster tls init"`},
		{[]string{"init", pki}, env.ExitFailed, "exists already: choose another directory"},
	} {
		r := cli(t, append([]string{"tls"}, step.args...)...)
		if r.code != step.code || !strings.Contains(r.stdout+r.stderr, step.want) {
			t.Errorf("tls %v: exit %d, %s%s; want %d and %q", step.args, r.code, r.stdout, r.stderr, step.code, step.want)
		}
	}
}
