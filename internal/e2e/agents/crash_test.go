package agents

import (
	"context"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents"
)

// An agent whose process ends at each visit fails in the end, instead of being run for ever.
func TestProcessEndsEachTime(t *testing.T) {
	t.Parallel()
	w := startTestbed(t)
	signers, err := agents.ParseSigners(w.key.Line())
	if err != nil {
		t.Fatal(err)
	}
	var started atomic.Int64
	ends := func(ctx context.Context, _ string) *exec.Cmd {
		started.Add(1)
		return exec.CommandContext(ctx, "echo") // which says that it listens
	}
	h := w.serveHost(t, agents.Options{Signers: signers, TTL: time.Minute, Runner: ends})
	if _, err := h.call(t, "", "send", w.signed(t, "testdata/waiter.wasm"), nil, "doomed"); err != nil {
		t.Fatal(err)
	}
	for tick := time.Tick(5 * time.Millisecond); started.Load() <= 3; <-tick {
		a, err := w.Find(t.Context(), "doomed")
		if err != nil {
			t.Fatal(err)
		}
		if a.Status == agents.Failed {
			if !strings.Contains(a.Reason, "ended 3 times") || started.Load() != 3 {
				t.Errorf("got %q after %d processes, want that three ended", a.Reason, started.Load())
			}
			return
		}
	}
	t.Error("the agent got a fourth process")
}
