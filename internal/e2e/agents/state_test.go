package agents

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents"
)

// TestLargeStates: agents take a large state along, of which they change nothing but a number,
// some, or all at each host.  None of it is lost or mixed up, also when a host is killed.
func TestLargeStates(t *testing.T) {
	t.Parallel()
	const hops = 150
	w := startTestbed(t, "--ttl", "1s")
	for _, site := range []string{"site.0", "site.1"} {
		w.startHost(t, site)
		w.awaitHost(t, site)
	}
	module := w.signed(t, "testdata/shuttle.wasm")
	ids := map[string]string{}
	for _, changes := range []string{".", "+", "*"} {
		id, err := w.Send(t.Context(), "site.0", module, fmt.Sprintf("%08d", hops)+shuttleState(100_000, changes), "")
		if err != nil {
			t.Fatal(err)
		}
		ids[changes] = id
	}
	w.await(t, ids["+"], hops/3)
	w.hosts["site.1"].End(syscall.SIGKILL)
	w.startHost(t, "site.1")
	for changes, id := range ids {
		for w.await(t, id, 0).Status != agents.Ended {
			time.Sleep(10 * time.Millisecond)
		}
		want := []byte(strings.Repeat("0", 8) + shuttleState(100_000, changes))
		for i := 9; i < map[string]int{".": 0, "+": 5000, "*": len(want)}[changes]; i += 24 {
			want[i] = '1' // what the last hop writes
		}
		var state string
		if err := w.Client.End(t.Context(), id, &state); err != nil || state != string(want) {
			t.Errorf("%s: got a state of %d bytes that begins with %.50q, %v, want %d bytes that begin with %.50q",
				changes, len(state), state, err, len(want), want)
		}
	}
}
