package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestRights has a node with two clients that it knows by name, and rules that one of them sets.
func TestRights(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		writeFile(t, path, text)
		return path
	}
	joeLine, annLine := "joe:0123456789\n", "ann:9876543210\n"
	joe, ann := file("joe", joeLine), file("ann", annLine)
	log := filepath.Join(dir, "audit")
	node := start(t, oneNode(filepath.Join(dir, "data"), "--secret-file", file("secrets", joeLine+annLine), "--audit-log", log)...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	as := func(who string, args ...string) result {
		return cli(t, append([]string{"--ns", join(uri.Host, uri.Port), "--secret-file", who}, args...)...)
	}
	want := func(code int, part string, r result) {
		t.Helper()
		if r.code != code || !strings.Contains(r.stdout+r.stderr, part) {
			t.Errorf("exit %d, %q and %q, want %d and %q", r.code, r.stdout, r.stderr, code, part)
		}
	}
	rules := file("rules.yaml", "rules:\n  - who: joe\n    may: all\n  - who: ann\n    may: [\"lookup:open.*\", \"register:open.*\"]\n")

	want(env.ExitOK, "no ACL has been set", as(ann, "acl", "list"))
	want(env.ExitOK, "", as(ann, "ns", "register", "secret", "PYRO:s@h:1"))
	want(env.ExitFailed, "would lock out ann", as(ann, "acl", "set", rules))
	want(env.ExitOK, "the rules hold", as(joe, "acl", "set", rules))
	want(env.ExitOK, "set by joe@", as(ann, "acl", "list"))

	want(env.ExitOK, "", as(ann, "ns", "register", "open.x", "PYRO:x@h:1"))
	want(env.ExitRefused, "ann may not register:secret", as(ann, "ns", "register", "secret", "PYRO:x@h:1"))
	want(env.ExitRefused, "ann may not register:secret", as(ann, "ns", "register", "open.y", "PYRO:x@h:1", "--tag", "group:secret"))
	want(env.ExitRefused, "ann may not lookup:secret", as(ann, "ns", "lookup", "secret"))
	want(env.ExitRefused, "ann may not remove:open.x", as(ann, "ns", "remove", "open.x"))
	want(env.ExitRefused, "ann may not lock:x", as(ann, "lock", "x", "--", "true"))
	want(env.ExitRefused, "ann may not administer the cluster", as(ann, "cluster", "transfer"))
	want(env.ExitRefused, "ann may not administer the cluster", as(ann, "acl", "set", "--default"))
	want(env.ExitRefused, "ann may not lookup:*", as(ann, "backup", "save", filepath.Join(dir, "backup")))
	if list := as(ann, "ns", "list").stdout; strings.Contains(list, "secret") || !strings.Contains(list, "open.x") {
		t.Errorf("ann's list:\n%s", list)
	}
	if history := as(ann, "ns", "history").stdout; strings.Contains(history, "secret") || !strings.Contains(history, "ann@") {
		t.Errorf("ann's history:\n%s", history)
	}
	want(env.ExitOK, "secret", as(joe, "ns", "list"))
	want(env.ExitRefused, "you are ann", as(ann, "acl", "explain", "--do", "admin"))
	want(env.ExitRefused, "no rule allows it", as(joe, "acl", "explain", "--as", "ann", "--do", "call:bank.deposit"))
	want(env.ExitOK, "line 4: may register:open.*", cli(t, "acl", "test", rules, "--as", "ann", "--do", "register:open.z"))
	want(env.ExitRefused, "no rule allows it", cli(t, "acl", "test", rules, "--as", "ann", "--do", "register:z"))
	want(env.ExitUsage, "unknown action", cli(t, "acl", "test", rules, "--do", "fly:z"))

	// A server of objects follows the rules.
	ns, err := naming.NewClient([]string{join(uri.Host, uri.Port)}, naming.ClientOptions{Proxy: core.ProxyOptions{Handshake: strings.TrimSpace(joeLine)}})
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	following, cancel := context.WithCancel(t.Context())
	defer cancel()
	guard, err := acl.Follow(following, ns, acl.GuardOptions{})
	if err != nil {
		t.Fatal(err)
	}
	asAnn := acl.WithCaller(t.Context(), acl.Caller{Name: "ann"})
	mayCall, err := guard.Allowed(asAnn, acl.Call)
	if err != nil || mayCall("bank.deposit") {
		t.Errorf("ann may call at once, or %v", err)
	}
	want(env.ExitOK, "the rules hold", as(joe, "acl", "set", "--default"))
	eventually(t, "right of ann to call", "true", func() string { return fmt.Sprint(mayCall("bank.deposit")) })
	want(env.ExitOK, "", as(ann, "ns", "remove", "open.x"))

	if r := node.stop(); r.code != env.ExitOK {
		t.Errorf("node: exit %d, %s", r.code, r.stderr)
	}
	want(env.ExitOK, "none missing in between", cli(t, "audit", log))
}

// TestRightsAtStart calls a node that starts, and has not applied yet what it knows of the rules.
func TestRightsAtStart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rules := filepath.Join(dir, "rules.yaml")
	writeFile(t, rules, "rules: [{who: local, may: [admin, 'lookup:open']}]\n")
	flags := oneNode(filepath.Join(dir, "data"))
	node := start(t, flags...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	must(t, "ns", "register", "secret", "PYRO:s@h:1", "--ns", join(uri.Host, uri.Port))
	must(t, "acl", "set", rules, "--ns", join(uri.Host, uri.Port))
	if r := node.stop(); r.code != env.ExitOK {
		t.Fatal(r.stderr)
	}
	uri = uriOf(t, start(t, flags...).line("URI = "))
	p := core.NewProxy(uri, core.ProxyOptions{})
	defer p.Close()
	var got any
	if err := p.Call(t.Context(), "lookup", &got, "secret"); err == nil || !strings.Contains(err.Error(), "may not lookup:secret") {
		t.Errorf("got %v, %v, want that it is refused", got, err)
	}
}

func TestRemovalOfHiddenNamesAsks(t *testing.T) {
	t.Parallel()
	_, ns := startNode(t, t.TempDir())
	must(t, "ns", "register", "hidden.a", "PYRO:a@localhost:1", "--ns", ns)
	rules := filepath.Join(t.TempDir(), "rules")
	writeFile(t, rules, `rules: [{who: anyone, may: [admin, "remove:*", "lookup:open.*"]}]`)
	must(t, "acl", "set", rules, "--ns", ns)
	for _, flag := range []string{"--prefix", "--regex"} {
		if r := cliInput(t, "n\n", "ns", "remove", flag, "hidden.", "--ns", ns); r.code != env.ExitFailed || !strings.Contains(r.stderr, "may not look up") {
			t.Errorf("%s, declined: got %+v", flag, r)
		}
	}
	must(t, "ns", "remove", "--prefix", "open.", "--ns", ns) // nothing is hidden there, so it does not ask
	if r := cli(t, "ns", "remove", "--prefix", "hidden.", "--ns", ns); r.code != env.ExitFailed || !strings.Contains(r.stderr, "give --yes") {
		t.Errorf("without an answer: got %+v", r)
	}
	if r := cliInput(t, "y\n", "ns", "remove", "--prefix", "hidden.", "--ns", ns); r.stdout != "removed 1 name\n" {
		t.Errorf("confirmed: got %+v", r)
	}
}
