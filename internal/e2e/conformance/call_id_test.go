//go:build conformance

package conformance

import (
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// wantOwnCallIDs checks that all executions of a call saw one call id, which no other call had.
// Each execution of a call of outer makes new nested calls, under the same names.
func wantOwnCallIDs(t *testing.T, outer *testbed, inner ...*testbed) {
	t.Helper()
	ids, calls := make(map[string][]string), make(map[string]string)
	starts := outer.journal(t, "start")
	worlds := inner
	if !outer.kind.in(stockServers) { // a stock server has no call ids
		worlds = append(worlds, outer)
	}
	for _, w := range worlds {
		seen := w.journal(t, "id")
		if len(seen) == 0 {
			t.Errorf("%s has recorded no call id", w.name)
		}
		for pair := range seen {
			call, id, _ := strings.Cut(pair, "=")
			allowed := 1
			if caller, _, isNested := strings.Cut(call, "."); isNested {
				allowed = len(starts[caller])
			}
			switch {
			case !callIDPattern.MatchString(id):
				t.Errorf("%s has the id %q", call, id)
			case len(ids[call]) >= allowed:
				t.Errorf("%s has the ids %s and %s", call, ids[call], id)
			case calls[id] != "":
				t.Errorf("%s and %s share the id %s", calls[id], call, id)
			}
			ids[call], calls[id] = append(ids[call], id), call
		}
	}
}

var callIDPattern = regexp.MustCompile(`^[0-9a-f]{32}$`)

// crashInCalls kills the member that runs a call of each client, so that another one runs it too.
func crashInCalls(method string) func(t *testing.T, w *testbed) {
	return func(t *testing.T, w *testbed) {
		for _, c := range w.clients {
			hang, open := w.gate(t)
			id, wait := c.begin(generous, method, hang)
			first := w.awaitStart(t, id)
			w.stop(t, first, syscall.SIGKILL)
			open()
			wait().want(t, succeeded)
			if ran := w.journal(t, "start")[id]; len(ran) < 2 {
				t.Errorf("%s ran on the members %v, want a second execution", id, ran)
			}
			w.start(t, first, 1)
		}
		wantOwnCallIDs(t, w)
	}
}

var _ = rows(
	row{rule: 6, name: "call id of a retried read", servers: allServers &^ stockServers, members: 2, run: crashInCalls("read")},
	row{rule: 6, name: "call id of a retried write", servers: replicated &^ stockServers, members: 2, run: crashInCalls("write")},
	row{rule: 6, name: "call id after the nodes crash", servers: pythonReplicated, clients: libraries, members: 1, ownNodes: true, run: func(t *testing.T, w *testbed) {
		for i, c := range w.clients {
			hang, open := w.gate(t)
			id, wait := c.begin(generous, []string{"write", "read"}[i%2], hang)
			w.awaitStart(t, id)
			for node := range w.nodes.Size() {
				must(t, w.nodes.Kill(node))
			}
			for node := range w.nodes.Size() {
				must(t, w.nodes.Launch(node))
			}
			open()
			wait().want(t, succeeded)
			if ran := w.journal(t, "start")[id]; len(ran) < 2 {
				t.Errorf("%s ran on the members %v, want a second execution", id, ran)
			}
		}
		wantOwnCallIDs(t, w)
	}},
	row{rule: 6, name: "call id of nested and one-way calls", servers: groups | primaryMode, members: 1, run: func(t *testing.T, w *testbed) {
		inner := newTestbed(t, w.nodes, goGroup, 1, 0)
		w.each(t, func(t *testing.T, c *client) {
			// The read runs twice if it is hedged, as when a node of a busy machine misses a probe.
			c.do("read", callTwice(inner)).want(t, succeeded)
			w.wantOnce(t, c.do("write", callTwice(inner)).want(t, succeeded))
			w.awaitStart(t, c.do("notify", nothing).want(t, succeeded).ID)
		})
		wantOwnCallIDs(t, w, inner)
	}},
)
