//go:build conformance

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// setHealth makes the health check of member i "fail", "panic", "hang" or "pass", and waits until the
// nodes know.
func (w *testbed) setHealth(t *testing.T, i int, how string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(w.dir, fmt.Sprint("health-", i)), []byte(how), 0o600))
	eventually(t, fmt.Sprintf("member %d is listed with a check that does %s", i, how), func() bool {
		return slices.ContainsFunc(strings.Split(w.nodes.admin(t, "ns", "members", w.name), "\n"), func(line string) bool {
			return strings.Contains(line, w.uri(i)) && strings.Contains(line, "unready: ") == (how != "pass")
		})
	})
}

// awaitOnly waits until the calls of each client, and lookups, go to member i alone.  No call may fail
// meanwhile.
func (w *testbed) awaitOnly(t *testing.T, i int) {
	t.Helper()
	w.each(t, func(t *testing.T, c *client) {
		inRow := 0
		eventually(t, fmt.Sprint("only member ", i, " gets calls"), func() bool {
			id := c.do("read", nothing).want(t, succeeded).ID
			if inRow++; !slices.Equal(w.journal(t, "start")[id], []int{i}) {
				inRow = 0
			}
			return inRow == 12
		})
	})
	if found := w.nodes.admin(t, "ns", "lookup", w.name); !strings.Contains(found, w.uri(i)) {
		t.Errorf("the lookup returns %s, want %s", found, w.uri(i))
	}
}

// withHealth are the kinds of server that take a health check.
const withHealth = goGroup | goActive | goPrimary | pythonGroup

var _ = rows(
	row{rule: 10, name: "health check", servers: withHealth, members: 2, run: func(t *testing.T, w *testbed) {
		for i, how := range []string{"fail", "panic", "hang"} {
			w.setHealth(t, i%2, how)
			w.awaitOnly(t, 1-i%2)
			w.setHealth(t, i%2, "pass")
		}
	}},
	row{rule: 10, name: "health checks of all members fail", servers: withHealth &^ goActive, ownNodes: true, members: 2, run: func(t *testing.T, w *testbed) {
		w.setHealth(t, 0, "fail")
		w.setHealth(t, 1, "fail")
		w.each(t, func(t *testing.T, c *client) { w.wantOnce(t, c.do("write", nothing).want(t, succeeded)) })
		if text, well := w.nodes.status(); well || !strings.Contains(text, w.name) {
			t.Errorf("the status does not name %s:\n%s", w.name, text)
		}
		w.stop(t, 1, syscall.SIGKILL)
		w.each(t, func(t *testing.T, c *client) { c.do("read", nothing).want(t, succeeded) })
	}},
)
