//go:build conformance

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var _ = rows(
	row{rule: 8, name: "the ACL denies writes", servers: goServers | replicated, members: 1, ownNodes: true, run: func(t *testing.T, w *world) {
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
)
