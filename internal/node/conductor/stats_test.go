package conductor

import (
	"testing"
	"time"
)

// TestStats: each node counts the calls of its own clients, and only the leader knows the members.
func TestStats(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		w.deposit(w.proxy("a", "bank"), "deposit", 1, 1)
		b := w.proxy("b", "bank")
		w.deposit(b, "deposit", 1, 2)
		w.deposit(b, "deposit", 1, 3)
		for range 3 {
			if err := b.Call(w.Context(), "balance", nil, "irmen"); err != nil {
				t.Fatal(err)
			}
		}
		w.members["x"].kill()
		time.Sleep(time.Second)
		w.deposit(b, "deposit", 1, 4)
		time.Sleep(time.Second)
		leading, other := w.nodes["a"].service.Stats(), w.nodes["b"].service.Stats()
		if leading.Changes != 1 || leading.Reads != 0 || other.Changes != 3 || other.Reads != 3 {
			t.Errorf("a counted %d changes and %d reads, b %d and %d; want 1 and 0, 3 and 3", leading.Changes, leading.Reads, other.Changes, other.Reads)
		}
		if len(leading.Objects) != 1 || len(other.Objects) != 0 {
			t.Fatalf("a conducts %d objects, b %d, want 1 and 0", len(leading.Objects), len(other.Objects))
		}
		for i, m := range leading.Objects[0].Members {
			if away := i == 0; m.InStep == away || (m.Behind > 0) != away {
				t.Errorf("member %s: in sync %v, %d calls behind; want only the first one away", m.URI, m.InStep, m.Behind)
			}
		}
	})
}
