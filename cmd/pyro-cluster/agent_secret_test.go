package main

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// An agent host has only its own secret.  The nodes authenticate its clients, who never show it a
// secret that it could use elsewhere.
func TestAgentHostRequiresSecret(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name, text string) string {
		writeFile(t, filepath.Join(dir, name), text)
		return filepath.Join(dir, name)
	}
	secrets := file("secrets", strings.Join([]string{secretOf("host"), secretOf("joe"), secretOf("eve"), "short:1"}, "\n"))
	node := start(t, oneNode(filepath.Join(dir, "data"), "--secret-file", secrets)...)
	nodeURI := uriOf(t, node.line("URI = "))
	node.line("ready")
	flags := func(secret string) []string {
		name, _, _ := strings.Cut(secret, ":")
		return []string{"--ns", join(nodeURI.Host, nodeURI.Port), "--secret-file", file(name, secret)}
	}
	as := func(secret string, args ...string) result {
		return cli(t, append(append(args, "--timeout", "1m"), flags(secret)...)...)
	}
	program := func(args ...string) *exec.Cmd {
		cmd := exec.Command(e2e.Program(t), args...)
		cmd.Dir, cmd.Env = dir, append(cmd.Environ(), "XDG_CACHE_HOME="+dir, "XDG_CONFIG_HOME="+dir)
		return cmd
	}
	if out, err := program("agent", "keygen", "signer").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	host, err := spawn.Start("host", program(append([]string{"agent", "host", "site", "--signers", "signer.pub", "--ttl", "1m"}, flags(secretOf("host"))...)...))
	if err != nil {
		t.Fatal(err)
	}
	defer host.End(syscall.SIGTERM)
	var sent result
	eventually(t, "error of send", "", func() string { // the host is registered, and has its lease
		sent = as(secretOf("joe"), "agent", "send", "../../internal/e2e/agents/testdata/waiter.wasm", "--to", "site", "--key", filepath.Join(dir, "signer.key"), "--state", "42")
		return sent.stderr
	})
	id := strings.TrimSpace(sent.stdout)
	uri := uriOf(t, strings.TrimSpace(as(secretOf("joe"), "ns", "lookup", "site").stdout))

	name, key, _ := strings.Cut(secretOf("joe"), ":")
	tokenFor := func(audience string) string {
		token, _ := auth.Signer{Name: name, Key: []byte(key)}.TokenFor(audience)
		return token
	}
	for kind, handshake := range map[string]string{
		"no secret": "hello", "wrong secret": name + ":wrong", "token for the nodes": tokenFor(""), "token for another host": tokenFor("PYRO:site@other:1"),
	} {
		p := core.NewProxy(uri, core.ProxyOptions{Handshake: handshake})
		if err := p.Call(t.Context(), "list", nil); !errors.Is(err, core.ErrNotAdmitted) {
			t.Errorf("%s: got %v, want a refusal", kind, err)
		}
		p.Close()
	}
	stock := core.NewProxy(uri, core.ProxyOptions{Handshake: secretOf("joe"), Serializer: "serpent"})
	defer stock.Close()
	if err := stock.Call(t.Context(), "list", nil); err != nil {
		t.Errorf("the secret itself, as a Python program sends it: %v", err)
	}
	replayed := core.NewProxy(nodeURI, core.ProxyOptions{Handshake: tokenFor(uri.String())})
	defer replayed.Close()
	if err := replayed.Call(t.Context(), "ping", nil); !errors.Is(err, core.ErrNotAdmitted) {
		t.Errorf("a token for the host, at a node: got %v, want a refusal", err)
	}
	if r := as(secretOf("eve"), "agent", "end", id); r.code != env.ExitRefused || !strings.Contains(r.stderr, "belongs to "+name) {
		t.Errorf("another user ends the agent: exit %d, %q", r.code, r.stdout+r.stderr)
	}
	if r := as("short:1", "agent", "end", id); r.code != env.ExitUsage || !strings.Contains(r.stderr, "16 bytes") {
		t.Errorf("a secret that is too short to sign with: exit %d, %q", r.code, r.stdout+r.stderr)
	}
	if r := as(secretOf("joe"), "agent", "end", id); r.code != env.ExitOK {
		t.Errorf("its owner ends the agent: exit %d, %q", r.code, r.stderr)
	}
}

func secretOf(user string) string { return "user-" + user + ":" + user + "-0123456789abcdef" }
