//go:build conformance

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

var _ = rows(
	row{rule: 8, name: "the ACL denies writes", servers: goServers | replicated | pythonGroup, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		rules := filepath.Join(w.dir, "rules.yaml")
		denied := fmt.Sprintf("[call:%s.write, call:%[1]s.read]", w.name)
		must(t, os.WriteFile(rules, []byte("rules:\n  - who: anyone\n    may: all\n    may not: "+denied+"\n"), 0o600))
		w.nodes.admin(t, "acl", "set", rules)
		w.each(t, func(t *testing.T, c *client) {
			eventually(t, "reads are denied", func() bool { return strings.Contains(c.do("read", nothing).Error, "may not") })
			r := c.do("write", nothing)
			if ran := w.journal(t, "start")[r.ID]; len(ran) > 0 || !strings.Contains(r.Error, "may not") {
				t.Errorf("%+v ran on the members %v", r, ran)
			}
			w.wantOnce(t, c.do("removed", nothing).want(t, succeeded))
		})
	}},
	row{rule: 8, name: "register is enough to serve", servers: goGroup | pythonGroup | pythonReplicated, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		rules := filepath.Join(w.dir, "rules.yaml")
		must(t, os.WriteFile(rules, fmt.Appendf(nil, `rules: [{who: anyone, may: [admin, "register:%s"]}]`, w.name), 0o600))
		w.nodes.admin(t, "acl", "set", rules)
		w.stop(t, 0, syscall.SIGTERM)
		w.start(t, 0, 1) // fails unless it becomes ready
	}},
	row{rule: 8, name: "no setting turns mTLS off", servers: pythonGroup | pythonReplicated, members: 1, run: func(t *testing.T, w *testbed) {
		pki := filepath.Join(w.dir, "pki")
		must(t, w.nodes.command(w.nodes.Program, "tls", "init", pki).Run())
		must(t, w.nodes.command(w.nodes.Program, "tls", "issue", pki, "vault", "--for", "server", "--host", "127.0.0.1").Run())
		cmd := w.nodes.command(e2e.Python(t), "testdata/mtls.py", w.kind.String())
		cmd.Env = append(cmd.Env, "PCLUSTER_PROGRAM="+w.nodes.Program,
			"PCLUSTER_TLS_CA="+pki+"/ca.pem", "PCLUSTER_TLS_CERT="+pki+"/vault.pem", "PCLUSTER_TLS_KEY="+pki+"/vault.key")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	}},
)
