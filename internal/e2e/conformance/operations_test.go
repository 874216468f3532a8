//go:build conformance

package conformance

import (
	"strings"
	"syscall"
	"testing"
)

var _ = rows(
	row{rule: 10, name: "all members have expired", servers: goGroup | pythonGroup, clients: goClient, members: 1, ownNodes: true, run: func(t *testing.T, w *world) {
		w.stop(t, 0, syscall.SIGKILL)
		eventually(t, "the status names the expired member", func() bool {
			text, well := w.nodes.status()
			return !well && strings.Contains(text, "have died") && strings.Contains(text, w.uri(0))
		})
		w.nodes.admin(t, "ns", "remove", w.name)
		eventually(t, "all is well", func() bool { _, well := w.nodes.status(); return well })
	}},
	row{rule: 3, name: "a member is drained", servers: groups | goPrimary, clients: allClients &^ stockClient, members: 2, run: func(t *testing.T, w *world) {
		for drained := range 2 {
			w.nodes.admin(t, "ns", "drain", w.name, w.uri(drained))
			w.each(t, func(t *testing.T, c *client) {
				eventually(t, "ten calls in a row avoid the member", func() bool {
					for range 10 {
						if w.awaitStart(t, c.do("write", nothing).want(t, succeeded).ID) == drained {
							return false
						}
					}
					return true
				})
			})
			w.nodes.admin(t, "ns", "resume", w.name, w.uri(drained))
		}
	}},
)
