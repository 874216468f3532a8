package main

import (
	"context"
	"fmt"
	"html"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// awaitStatus waits for an exit code of cluster status and a text in its output.
func awaitStatus(t *testing.T, ns string, code int, text string) (last result) {
	t.Helper()
	eventually(t, fmt.Sprintf("status with exit %d and %q", code, text), "", func() string {
		if last = cli(t, "cluster", "status", "--ns", ns); last.code != code || !strings.Contains(last.stdout, text) {
			return fmt.Sprintf("%+v", last)
		}
		return ""
	})
	return last
}

// awaitPage waits for a text in the web UI or the metrics of a node.
func awaitPage(t *testing.T, port int, path, text string) {
	t.Helper()
	eventually(t, path+" with "+text, "", func() string {
		if got := html.UnescapeString(fetch(t, "http://"+join("localhost", port)+path)); !strings.Contains(got, text) {
			return got
		}
		return ""
	})
}

func TestStatusOfDeadReplicatedObject(t *testing.T) {
	t.Parallel()
	port := testport.Reserve(t)
	node := start(t, oneNode(t.TempDir(), "--http-port", fmt.Sprint(port))...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	ns := join(uri.Host, uri.Port)

	d, err := core.Listen(join("localhost", testport.Reserve(t)), core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- d.Serve(t.Context()) }()
	defer func() { d.Close(); <-served }()
	zero := func(context.Context, []any) (any, error) { return 0, nil }
	member, err := d.Register("bank", &expose.Servant{Class: "Bank", Methods: []expose.Method{
		{Name: "get", Func: zero}, {Name: "set", Params: []expose.Param{{Name: "state"}}, Func: zero},
	}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	must(t, "replicate", "bank", "--state", "get,set", member.String(), "--ns", ns)
	awaitStatus(t, ns, env.ExitOK, "All is well")

	if got := must(t, "ns", "list", "--prefix", "b", "-o", "json", "--ns", ns); !strings.Contains(got, `"kind": "replicated"`) {
		t.Errorf("ns list: got %s, want bank", got)
	}
	awaitPage(t, port, "/names", "replicated object")
	if r := cli(t, "ns", "remove", "bank", "--ns", ns); r.code != env.ExitNotFound || !strings.Contains(r.stderr, "replicate end bank") {
		t.Errorf("ns remove: got %+v, want the command that ends the object", r)
	}

	d.Close()
	const problem = "The replicated object bank has no member in sync"
	awaitStatus(t, ns, env.ExitFailed, problem)
	awaitPage(t, port, "/", problem)
	awaitPage(t, port, "/metrics", `pyro_problems{condition="replicated_down",object="bank",subscription="",topic=""} 1`)
}

// TestStatusOfSeparateClusters starts a node with the data of a cluster of its own, and tells it to
// join another.
func TestStatusOfSeparateClusters(t *testing.T) {
	t.Parallel()
	p := testport.Reserve(t, 1)
	first := start(t, oneNode(t.TempDir(), "--raft-port", fmt.Sprint(p))...)
	a := uriOf(t, first.line("URI = "))
	first.line("ready")
	backup, dir := t.TempDir()+"/backup", t.TempDir()
	must(t, "backup", "save", backup, "--ns", join(a.Host, a.Port))
	must(t, "restore", backup, "--data-dir", dir)
	beside := oneNode(dir, "--http-port", fmt.Sprint(p+1), "--expect", "2", "--join", join("localhost", p))
	if r := cli(t, beside...); r.code != env.ExitRefused || !strings.Contains(r.lastLine(), fmt.Sprintf(":%d.  For a trial", p)) {
		t.Fatalf("first start: exit %d, %q, want a refusal that names the other node", r.code, r.lastLine())
	}
	alone, _ := startNode(t, dir)
	alone.stop()
	second := start(t, beside...)
	b := uriOf(t, second.line("URI = "))
	second.line("ready")

	awaitStatus(t, join(a.Host, a.Port)+","+join(b.Host, b.Port), env.ExitFailed, "2 separate clusters")
	awaitStatus(t, join(b.Host, b.Port), env.ExitFailed, "is in another cluster than")
	awaitPage(t, p+1, "/", "is in another cluster than")
	awaitPage(t, p+1, "/metrics", `pyro_problems{condition="foreign_cluster",object="",subscription="",topic=""} 1`)
}

func TestStatusWhileForming(t *testing.T) {
	t.Parallel()
	p := testport.Reserve(t, 1, 2)
	raft := fmt.Sprintf("localhost:%d,localhost:%d,localhost:%d", p, p+1, p+2)
	node := func(i int) string {
		uri := uriOf(t, start(t, oneNode(t.TempDir(), "--raft-port", fmt.Sprint(p+i), "--expect", "3", "--join", raft)...).line("URI = "))
		return join(uri.Host, uri.Port)
	}
	ns, _ := node(0), node(1)
	if r := awaitStatus(t, ns, env.ExitUnreachable, "2 of 3 expected nodes"); strings.Contains(r.stdout+r.stderr, "recover") {
		t.Errorf("got %+v, want no word of recover", r)
	}
	node(2)
	// A node can lead before its monitor has started, or answer too late on a busy machine.
	eventually(t, "status with the leader checked", "", func() string {
		if r := awaitStatus(t, ns, env.ExitOK, "leader of 3 nodes"); strings.Contains(r.stdout, "not checked") {
			return r.stdout
		}
		return ""
	})
}
