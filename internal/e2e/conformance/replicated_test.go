//go:build conformance

package conformance

import (
	"syscall"
	"testing"
	"time"
)

var (
	unsavable = action{name: "unsavable"} // leaves a value in the state that cannot be saved
	exit      = action{name: "exit"}      // runtime.Goexit in Go, sys.exit in Python
)

var _ = rows(
	row{rule: 1, name: "write holds the GIL beyond the lease", servers: pythonReplicated, clients: blockingClient, members: 1, run: func(t *testing.T, w *testbed) {
		c := w.clients[0]
		w.wantOnce(t, c.do("write", holdGIL(12*time.Second)).want(t, succeeded), c.do("write", nothing).want(t, succeeded))
	}},
	row{rule: 1, name: "silent primary is replaced", servers: pythonReplicated | stockPrimary, clients: blockingClient, members: 2, run: func(t *testing.T, w *testbed) {
		c := w.clients[0]
		c.do("write", nothing).want(t, succeeded)
		id, wait := c.begin(3*time.Second, "write", holdGIL(5*time.Minute))
		w.awaitStart(t, id)
		w.wantOnce(t, wait().want(t, unknown), c.do("write", nothing).want(t, succeeded))
	}},
	row{rule: 2, name: "burst at a serial object", servers: replicated | goSerial, clients: libraries | gatewayClient, members: 1, run: burstIsShed},
	row{rule: 3, name: "SIGTERM in a long write", servers: replicated, clients: blockingClient, members: 2, run: func(t *testing.T, w *testbed) {
		id, wait := w.clients[0].begin(generous, "write", sleep(6*time.Second))
		w.stop(t, w.awaitStart(t, id), syscall.SIGTERM)
		w.wantOnce(t, wait().want(t, succeeded))
	}},
	row{rule: 3, name: "the leader changes as planned", servers: replicated, clients: libraries, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		writes := w.underWrites(sleep(200*time.Millisecond), func() {
			for range 3 {
				w.clients[0].do("write", nothing).want(t, succeeded)
				w.nodes.admin(t, "cluster", "transfer")
			}
		})
		for _, r := range writes {
			r.want(t, succeeded)
		}
		w.wantOnce(t, writes...)
	}},
	row{rule: 3, name: "the leader changes during nested calls", servers: primaryMode, clients: libraries, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		inner := newTestbed(t, w.nodes, pythonReplicated, 1, 0)
		writes := w.underWrites(callTwice(inner), func() {
			for range 3 {
				w.clients[0].do("write", nothing).want(t, succeeded)
				w.nodes.admin(t, "cluster", "transfer")
			}
		})
		for _, r := range writes {
			r.want(t, succeeded)
		}
		w.wantOnce(t, writes...)
	}},
	row{rule: 4, name: "running clients of a replicated object", servers: replicated, members: 2, run: clientsFollowUpgrade},
	row{rule: 5, name: "unsavable value", servers: primaryMode, clients: libraries | stockClient, members: 1, run: unsavableFailsAlone},
	row{rule: 5, name: "method exits", servers: pythonGroup | replicated&^stockServers, clients: libraries, members: 1, run: func(t *testing.T, w *testbed) {
		w.each(t, func(t *testing.T, c *client) {
			w.wantOnce(t, c.do("write", exit).want(t, raised), c.do("write", nothing).want(t, succeeded))
		})
	}},
)

// burstIsShed offers three times what fits into the deadline.  It compares the calls that were answered
// with those that ran, which does not depend on the speed of the machine.
func burstIsShed(t *testing.T, w *testbed) {
	w.each(t, func(t *testing.T, c *client) { c.do("read", nothing).want(t, succeeded) })
	var waits []func() reply
	for i := range 48 {
		_, wait := w.clients[i%len(w.clients)].begin(5*time.Second, "write", sleep(300*time.Millisecond))
		waits = append(waits, wait)
	}
	var writes []reply
	for _, wait := range waits {
		writes = append(writes, wait().want(t, succeeded, notExecuted, unknown))
	}
	w.each(t, func(t *testing.T, c *client) { c.do("write", nothing).want(t, succeeded) })
	w.wantOnce(t, writes...)
	starts, outcomes, ran := w.journal(t, "start"), map[string]int{}, 0
	for _, r := range writes {
		outcomes[r.Outcome]++
		ran += min(len(starts[r.ID]), 1)
	}
	if t.Log(ran, "ran:", outcomes); outcomes[succeeded] < max(ran*7/10, 1) || outcomes[notExecuted] == 0 {
		t.Error("want most of the calls that ran answered, and others refused")
	}
}

func clientsFollowUpgrade(t *testing.T, w *testbed) {
	w.each(t, func(t *testing.T, c *client) { c.do("changed", nothing).want(t, succeeded) })
	w.roll(t, 2)
	var writes []reply
	for _, c := range w.clients {
		writes = append(writes, c.do("changed", nothing).want(t, succeeded))
	}
	w.roll(t, 2)
	w.wantOnce(t, writes...)
	w.each(t, func(t *testing.T, c *client) {
		if c.kind != stockClient { // its proxy never asks for the methods again
			eventually(t, "the new method can be called", func() bool { return c.do("added", nothing).Outcome == succeeded })
		}
	})
}

// unsavableFailsAlone queues good writes and a bad one behind a call of another method.
func unsavableFailsAlone(t *testing.T, w *testbed) {
	w.each(t, func(t *testing.T, c *client) { c.do("write", nothing).want(t, succeeded) })
	id, first := w.clients[0].begin(generous, "removed", sleep(time.Second))
	w.awaitStart(t, id)
	_, bad := w.clients[1%len(w.clients)].begin(generous, "write", unsavable)
	w.each(t, func(t *testing.T, c *client) { w.wantKept(t, c.do("write", nothing).want(t, succeeded)) })
	w.wantKept(t, first().want(t, succeeded), bad().want(t, raised))
}
