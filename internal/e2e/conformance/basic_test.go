//go:build conformance

package conformance

import (
	"bytes"
	"strings"
	"syscall"
	"testing"
	"time"
)

var _ = rows(
	row{rule: 1, name: "slow write", run: func(t *testing.T, w *testbed) {
		w.each(t, func(t *testing.T, c *client) { w.wantOnce(t, c.do("write", sleep(time.Second)).want(t, succeeded)) })
	}},
	row{rule: 1, name: "write holds the GIL", servers: pythonGroup | stockGroup, run: func(t *testing.T, w *testbed) {
		for _, c := range w.clients {
			w.wantOnce(t, c.do("write", holdGIL(1500*time.Millisecond)).want(t, succeeded))
		}
	}},
	row{rule: 2, name: "one-way calls outlast the deadline", servers: goSerial | goActive | goPrimary, clients: libraries | stockClient, members: 1, run: func(t *testing.T, w *testbed) {
		hang, open := w.gate(t)
		id, _ := w.clients[0].begin(generous, "write", hang)
		w.awaitStart(t, id)
		var sent []reply
		for _, c := range w.clients {
			c.do("notify", nothing) // connects
			_, wait := c.begin(2*time.Second, "notify", nothing)
			sent = append(sent, wait().want(t, succeeded))
		}
		time.Sleep(2500 * time.Millisecond)
		open()
		for _, r := range sent {
			w.awaitStart(t, r.ID)
		}
	}},
	row{rule: 3, name: "rolling restart of a group", servers: groups &^ stockServers, run: func(t *testing.T, w *testbed) {
		writes := w.underWrites(sleep(100*time.Millisecond), func() { w.roll(t, 1) })
		for _, r := range writes {
			r.want(t, succeeded)
		}
		w.wantOnce(t, writes...)
	}},
	row{rule: 4, name: "upgrade keeps the state", servers: replicated, run: func(t *testing.T, w *testbed) {
		var writes []reply
		for _, c := range w.clients {
			writes = append(writes, c.do("write", nothing).want(t, succeeded))
			if w.kind != stockActive { // the manual has another procedure for it
				writes = append(writes, c.do("removed", nothing).want(t, succeeded))
			}
		}
		w.roll(t, 2)
		w.wantKept(t, writes...)
	}},
	row{rule: 5, name: "exception and panic", run: func(t *testing.T, w *testbed) {
		w.each(t, func(t *testing.T, c *client) {
			for _, bad := range []action{raise, crash} {
				r := c.do("write", bad).want(t, raised)
				if !strings.Contains(r.Error, r.ID) {
					t.Errorf("the error is not that of the call: %+v", r)
				}
				w.wantOnce(t, r, c.do("write", nothing).want(t, succeeded))
			}
		})
	}},
	row{rule: 6, name: "nested calls", servers: groups | primaryMode, members: 1, run: func(t *testing.T, w *testbed) {
		inner := newTestbed(t, w.nodes, pythonReplicated, 1, 0)
		w.each(t, func(t *testing.T, c *client) {
			id := c.do("write", callTwice(inner)).want(t, succeeded).ID
			inner.wantOnce(t, reply{ID: id + ".1", Outcome: succeeded}, reply{ID: id + ".2", Outcome: succeeded})
		})
	}},
	row{rule: 7, name: "method hangs", members: 1, run: func(t *testing.T, w *testbed) {
		hang, open := w.gate(t)
		id, first := w.clients[0].begin(generous, "write", hang)
		w.awaitStart(t, id)
		w.each(t, func(t *testing.T, c *client) {
			_, wait := c.begin(time.Second, "write", hang)
			wait().want(t, unknown, notExecuted)
		})
		open()
		w.wantOnce(t, first().want(t, succeeded))
		w.each(t, func(t *testing.T, c *client) { c.do("write", nothing).want(t, succeeded) })
	}},
	row{rule: 9, name: "plain data", members: 1, run: func(t *testing.T, w *testbed) {
		value := map[string]any{"text": "naïve \"€\"\n", "list": []any{nil, true, -1.5, 1 << 40}, "empty": map[string]any{}}
		w.each(t, func(t *testing.T, c *client) {
			if r := c.invoke(generous, "echo", value).want(t, succeeded); !bytes.Equal(toJSON(r.Value), toJSON(value)) {
				t.Errorf("sent %s, got %s", toJSON(value), toJSON(r.Value))
			}
		})
	}},
	row{rule: 10, name: "the only member is dead", members: 1, clients: goClient, ownNodes: true, run: func(t *testing.T, w *testbed) {
		w.stop(t, 0, syscall.SIGKILL)
		eventually(t, "the status names the object", func() bool {
			text, well := w.nodes.status()
			return !well && strings.Contains(text, w.name)
		})
	}},
)
