package agents

import (
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents"
)

// TestSweep: what agents have stored is purged when no agent needs it any more.  One that waits for
// long keeps its module and its state, and does not keep those of others.
func TestSweep(t *testing.T) {
	t.Parallel()
	w := startTestbed(t)
	signers, err := agents.ParseSigners(w.key.Line())
	if err != nil {
		t.Fatal(err)
	}
	topics := w.serveHost(t, agents.Options{Signers: signers, Sweep: 700 * time.Millisecond}).topics

	module := w.signed(t, "testdata/waiter.wasm")
	large := strings.Repeat("what it has found out ", 5000)
	waits, err := w.Send(t.Context(), "site.0", module, large, "")
	if err != nil {
		t.Fatal(err)
	}
	purged := func(topic string, first uint64) bool {
		status, err := topics.TopicStatus(t.Context(), topic)
		if err != nil {
			t.Fatal(err)
		}
		return status.First > first
	}
	for i := 0; !purged("agents.code", 3) || !purged("agents.state", 3); i++ {
		other, err := agents.Sign(module, w.key, "call:stock."+strings.Repeat("x", i%100+1)) // another module
		if err != nil {
			t.Fatal(err)
		}
		id, err := w.Send(t.Context(), "site.0", other, large, "")
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Client.End(t.Context(), id, nil); err != nil {
			t.Fatal(err)
		}
		if t.Context().Err() != nil {
			t.Fatal("nothing was purged")
		}
		time.Sleep(50 * time.Millisecond)
	}
	var state string
	if err := w.Recall(t.Context(), waits, &state); err != nil || state != large {
		t.Errorf("got a state of %d bytes, %v, want %d", len(state), err, len(large))
	}
}
