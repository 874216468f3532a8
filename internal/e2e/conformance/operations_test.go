//go:build conformance

package conformance

import (
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

var _ = rows(
	row{rule: 10, name: "all members have expired", servers: goGroup | pythonGroup, clients: goClient, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		w.stop(t, 0, syscall.SIGKILL)
		eventually(t, "the status names the expired member", func() bool {
			text, well := w.nodes.status()
			return !well && strings.Contains(text, "have died") && strings.Contains(text, w.uri(0))
		})
		w.nodes.admin(t, "ns", "remove", w.name)
		eventually(t, "all is well", func() bool { _, well := w.nodes.status(); return well })
	}},
	row{rule: 10, name: "one member fails", servers: goGroup | pythonGroup, clients: blockingClient, members: 2, ownNodes: true, run: func(t *testing.T, w *testbed) {
		eventually(t, "the status names the member", func() bool {
			for range 30 {
				w.clients[0].do("write", raiseOn(0)).want(t, succeeded, raised)
			}
			return w.statusSays(0, "failing")
		})
		for _, command := range [][]string{{"ns", "members", w.name}, {"top", "--once"}} {
			eventually(t, command[0]+" shows the error", func() bool {
				out, err := w.nodes.command(w.nodes.Program, command...).Output()
				return err == nil && strings.Contains(string(out), "ValueError")
			})
		}
	}},
	row{rule: 10, name: "one member is slow", servers: goGroup | pythonGroup, clients: blockingClient, members: 2, ownNodes: true, run: func(t *testing.T, w *testbed) {
		direct := directProxy(t, w, core.ProxyOptions{})
		eventually(t, "the status names the member", func() bool {
			var calls sync.WaitGroup
			for range 20 {
				calls.Go(func() { direct.Call(t.Context(), "read", nil, newID("slow"), "sleep", 600) })
				w.clients[0].do("write", nothing).want(t, succeeded)
			}
			calls.Wait()
			return w.statusSays(0, "slow")
		})
	}},
	row{rule: 10, name: "the only member hangs", servers: goGroup | pythonGroup | goPrimary, clients: goClient, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		hang, open := w.gate(t)
		defer open()
		eventually(t, "the status names the member", func() bool {
			_, wait := w.clients[0].begin(time.Second, "write", hang)
			wait()
			text, well := w.nodes.status()
			return !well && strings.Contains(text, w.name+" answers nobody") && strings.Contains(text, w.uri(0))
		})
	}},
	row{rule: 3, name: "a member is drained", servers: groups | goPrimary, clients: allClients &^ stockClient, members: 2, run: func(t *testing.T, w *testbed) {
		for drained := range 2 {
			w.nodes.admin(t, "ns", "drain", w.name, w.uri(drained), "--reason", "incident 7")
			if history := w.nodes.admin(t, "ns", "history", w.name); !strings.Contains(history, "incident 7") {
				t.Errorf("the history lacks the reason:\n%s", history)
			}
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
			w.nodes.admin(t, "ns", "resume", w.name, strings.Split(w.uri(drained), "@")[1])
		}
	}},
)

// statusSays reports whether the status has a problem of member i.
func (w *testbed) statusSays(i int, problem string) bool {
	text, well := w.nodes.status()
	return !well && strings.Contains(text, w.uri(i)+" of "+w.name+" is "+problem)
}
