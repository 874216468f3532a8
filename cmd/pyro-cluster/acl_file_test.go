package main

import (
	"path/filepath"
	"strings"
	"testing"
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
		if r := register(tt.allowed); r.code != exitOK {
			t.Errorf("register %s: got %+v", tt.allowed, r)
		}
		r := cli(t, "acl", "set", file, "--ns", join(uri.Host, uri.Port))
		if r.code != exitOK || !strings.Contains(r.stderr, "--acl-file") {
			t.Errorf("acl set: got %+v, want a reminder that the next start undoes it", r)
		}
		node.stop()
	}
	for _, text := range []string{"", "\n", "# later\n", "rules:\n- {who: joe, may: lokup}\n"} {
		writeFile(t, file, text)
		if r := cli(t, oneNode(data, "--acl-file", file)...); r.code != exitUsage || !strings.Contains(r.stderr, "--acl-file") {
			t.Errorf("%q: got %+v, want a usage error", text, r)
		}
	}
}
