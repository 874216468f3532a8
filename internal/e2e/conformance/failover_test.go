//go:build conformance

package conformance

import (
	"slices"
	"syscall"
	"testing"
	"time"
)

// raiseOn raises at once on one member, and takes 20 ms on the others.
func raiseOn(member int) action { return action{"raise on", member} }

var _ = rows(
	row{rule: 1, name: "slow read", run: func(t *testing.T, w *testbed) {
		hang, open := w.gate(t)
		var waits []func() reply
		for _, c := range w.clients {
			c.do("read", nothing).want(t, succeeded) // connects
		}
		for _, c := range w.clients {
			_, wait := c.begin(generous, "read", hang)
			waits = append(waits, wait)
		}
		time.Sleep(4 * time.Second)
		running := w.journal(t, "start")
		open()
		for _, wait := range waits {
			wantOncePerMember(t, wait().want(t, succeeded), running)
		}
	}},
	row{rule: 1, name: "read holds the GIL", servers: pythonGroup | stockGroup, clients: libraries, perClient: true, run: func(t *testing.T, w *testbed) {
		r := w.clients[0].do("read", holdGIL(3*time.Second)).want(t, succeeded)
		wantOncePerMember(t, r, w.journal(t, "start"))
	}},
	row{rule: 1, name: "member freezes in a read", servers: groups &^ goSerial, clients: allClients &^ stockClient, run: func(t *testing.T, w *testbed) {
		for _, c := range w.clients {
			hang, open := w.gate(t)
			id, wait := c.begin(generous, "read", hang)
			frozen := w.members[w.awaitStart(t, id)].server
			must(t, frozen.Signal(syscall.SIGSTOP))
			open()
			wait().want(t, succeeded)
			must(t, frozen.Signal(syscall.SIGCONT))
		}
	}},
	row{rule: 1, name: "burst of one-way calls", clients: allClients &^ commandLine, members: 1, run: func(t *testing.T, w *testbed) {
		w.each(t, func(t *testing.T, c *client) {
			sent := make([]string, 40)
			for i := range sent {
				sent[i] = c.do("notify", sleep(5*time.Millisecond)).want(t, succeeded).ID
			}
			eventually(t, "all calls have run", func() bool {
				ended := w.journal(t, "end")
				return !slices.ContainsFunc(sent, func(id string) bool { return len(ended[id]) == 0 })
			})
		})
	}},
	// A stock server cannot drain.
	row{rule: 3, name: "SIGTERM in a long call", servers: groups &^ (stockGroup | goSerial), members: 1, run: func(t *testing.T, w *testbed) {
		hang, open := w.gate(t)
		var waits []func() reply
		for _, c := range w.clients {
			id, wait := c.begin(generous, "write", hang)
			w.awaitStart(t, id)
			waits = append(waits, wait)
		}
		defer time.AfterFunc(5*time.Second, open).Stop()
		w.stop(t, 0, syscall.SIGTERM)
		for _, wait := range waits {
			w.wantOnce(t, wait().want(t, succeeded))
		}
	}},
	// A stock client stays with its member, and the command line remembers nothing.
	row{rule: 5, name: "one member fails fast", servers: groups, clients: libraries | gatewayClient, run: func(t *testing.T, w *testbed) {
		w.each(t, func(t *testing.T, c *client) {
			eventually(t, "few calls go to the failing member", func() bool {
				failed := 0
				for range 60 {
					if c.do("write", raiseOn(0)).want(t, succeeded, raised).Outcome == raised {
						failed++
					}
				}
				return failed <= 3
			})
			eventually(t, "the member gets calls again", func() bool {
				return w.awaitStart(t, c.do("write", nothing).want(t, succeeded).ID) == 0
			})
		})
	}},
	row{rule: 4, name: "idle client meets a new contract", servers: allServers &^ stockActive, run: func(t *testing.T, w *testbed) {
		w.upgradeWhileIdle(t)
		w.each(t, func(t *testing.T, c *client) {
			if c.kind == stockClient {
				c.do("read", nothing) // its node may have disconnected it
			}
			w.wantOnce(t, c.do("changed", sleep(time.Second)).want(t, succeeded))
		})
	}},
	// A stock proxy never renews its list of methods.
	row{rule: 4, name: "idle client calls a new method", servers: allServers &^ stockActive, clients: libraries | gatewayClient, run: func(t *testing.T, w *testbed) {
		w.upgradeWhileIdle(t)
		w.each(t, func(t *testing.T, c *client) { w.wantOnce(t, c.do("added", nothing).want(t, succeeded)) })
	}},
)

// wantOncePerMember checks that no member has started a call twice.
func wantOncePerMember(t *testing.T, r reply, starts map[string][]int) {
	t.Helper()
	members := starts[r.ID]
	if len(slices.Compact(slices.Sorted(slices.Values(members)))) < len(members) {
		t.Errorf("%s ran on the members %v", r.ID, members)
	}
}

// upgradeWhileIdle lets the clients learn version 1 from all members, and then deploys version 2.
func (w *testbed) upgradeWhileIdle(t *testing.T) {
	w.each(t, func(t *testing.T, c *client) {
		for i := 0; i < 20 && c.kind != commandLine; i++ {
			c.do("changed", nothing).want(t, succeeded)
		}
	})
	w.roll(t, 2)
}
