package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

func TestACLFile(t *testing.T) {
	t.Parallel()
	data, file := t.TempDir(), filepath.Join(t.TempDir(), "rules.yaml")
	for _, tt := range []struct{ allowed, denied string }{{"a", "b"}, {"b", "a"}} {
		writeFile(t, file, "\ufeffrules:\r\n- {who: anyone, may: \"register:"+tt.allowed+"\"}\r\n- {who: anyone, may: admin}\r\n")
		node := start(t, oneNode(data, "--acl-file", file)...)
		uri := uriOf(t, node.line("URI = ")) // the node is not ready yet, and the rules must hold already
		register := func(name string) result {
			return cli(t, "ns", "register", name, "PYRO:x@localhost:1", "--force", "--timeout=1m", "--ns", join(uri.Host, uri.Port))
		}
		if r := register(tt.denied); !strings.Contains(r.stderr, "may not register") {
			t.Errorf("register %s: got %+v, want a denial", tt.denied, r)
		}
		if r := register(tt.allowed); r.code != env.ExitOK {
			t.Errorf("register %s: got %+v", tt.allowed, r)
		}
		node.stop()
	}
	for _, text := range []string{"", "\n", "# later\n", "rules:\n- {who: joe, may: lokup}\n"} {
		writeFile(t, file, text)
		if r := cli(t, oneNode(data, "--acl-file", file)...); r.code != env.ExitUsage || !strings.Contains(r.stderr, "--acl-file") {
			t.Errorf("%q: got %+v, want a usage error", text, r)
		}
	}
}

const (
	strictRules   = "rules: [{who: local, may: all}]\n"
	generousRules = "rules: [{who: local, may: all}, {who: anyone, may: publish}]\n"
)

func TestStatusNotesADifferentACLFile(t *testing.T) {
	t.Parallel()
	file, strict := filepath.Join(t.TempDir(), "rules.yaml"), filepath.Join(t.TempDir(), "strict.yaml")
	writeFile(t, file, generousRules)
	writeFile(t, strict, strictRules)
	node := start(t, oneNode(t.TempDir(), "--acl-file", file, "--name", "pyro1")...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	ns := "--ns=" + join(uri.Host, uri.Port)
	awaitStatus := func(when, want string) {
		t.Helper()
		eventually(t, when, want, func() string {
			r := cli(t, "status", ns)
			if r.code == env.ExitOK && strings.Contains(r.stdout, want) {
				return want
			}
			return fmt.Sprintf("%+v", r)
		})
	}
	const differs, agrees = "pyro1 has an --acl-file that differs", "All is well"

	must(t, "acl", "set", strict, ns)
	awaitStatus("after a revocation", differs)
	writeFile(t, file, "# copied\n"+must(t, "acl", "list", ns))
	awaitStatus("with the rules copied into the file", agrees)
	writeFile(t, file, "rules: [")
	awaitStatus("with a broken file", "pyro1 cannot read valid rules")
	writeFile(t, file, generousRules)
	awaitStatus("with an edited file", differs)
	must(t, "acl", "set", file, ns)
	awaitStatus("with the file applied", agrees)
}

func TestStartWarnsIfItReplacesOtherRules(t *testing.T) {
	t.Parallel()
	data, file := t.TempDir(), filepath.Join(t.TempDir(), "rules.yaml")
	for _, tt := range []struct {
		name, rules string
		warnings    int
	}{
		{"the first start", strictRules, 0},
		{"another layout", "rules:\n- who: [local]\n  may: all\n", 0},
		{"other rules", generousRules, 1},
	} {
		writeFile(t, file, tt.rules)
		node := start(t, oneNode(data, "--acl-file", file, "--log-level", "warn")...)
		node.line("ready")
		log := node.stop().stderr
		if got := strings.Count(log, "the configured ACL has replaced"); got != tt.warnings {
			t.Errorf("%s: got %d warnings, want %d:\n%s", tt.name, got, tt.warnings, log)
		}
	}
}
