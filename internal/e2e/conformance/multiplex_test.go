//go:build conformance

package conformance

import (
	"fmt"
	"strings"
	"testing"
)

var _ = rows(
	row{rule: 2, name: "calls share a socket", servers: pythonGroup, clients: asyncioClient, multiplexOnly: true, run: callsShareSocket},
	row{rule: 2, name: "calls share a socket under mTLS", servers: pythonGroup, clients: asyncioClient, multiplexOnly: true, mTLS: true, run: callsShareSocket},
)

// callsShareSocket holds many calls in their methods at once.  They must come from few client addresses.
func callsShareSocket(t *testing.T, w *testbed) {
	hang, open := w.gate(t)
	var waits []func() reply
	for range 10 * len(w.members) {
		id, wait := w.clients[0].begin(generous, "write", hang)
		w.awaitStart(t, id)
		waits = append(waits, wait)
	}
	open()
	for _, wait := range waits {
		w.wantOnce(t, wait().want(t, succeeded))
	}

	peers := w.journal(t, "peer")
	if len(peers) != len(waits) {
		t.Fatalf("the journal has the addresses of %d calls, want %d", len(peers), len(waits))
	}
	sockets := make(map[string]bool)
	for entry, members := range peers {
		id, address, _ := strings.Cut(entry, "=")
		if !strings.Contains(address, "127.0.0.") {
			t.Errorf("%s came from %s, want a loopback address", id, address)
		}
		sockets[fmt.Sprint(address, " to member ", members[0])] = true
	}
	// Usually each member has one.  A member that misses a ping on a busy machine gets another.
	if limit := 2 * len(w.members); len(sockets) > limit {
		t.Errorf("%d overlapping calls used %d sockets, want at most %d", len(waits), len(sockets), limit)
	}
}
