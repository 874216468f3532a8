package agents

import (
	"context"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents"
)

func TestCheckpointAfterCall(t *testing.T) {
	t.Parallel()
	w := startTestbed(t, "--max-time", "1h")
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")
	w.mustSend(t, script{stay(1, 0), slices.Concat(save(2), computeForever())}.signedBy(t, w.key), nil, "payer")
	w.awaitStep(t, "payer", 1, agents.Waiting)

	var caller sync.WaitGroup
	ctx, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	caller.Go(func() { _ = w.Call(ctx, "payer", "pay", nil) }) // It gets no answer.
	w.awaitStep(t, "payer", 2, agents.Running)
	hangUp()
	caller.Wait()

	w.hosts["site.0"].End(syscall.SIGKILL)
	w.startHost(t, "site.1")
	w.awaitStep(t, "payer", 3, agents.Ended)
}

func TestOverdueWakeTime(t *testing.T) {
	t.Parallel()
	w := startTestbed(t)
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")
	w.mustSend(t, script{stay(1, -5)}.signedBy(t, w.key), nil, "late")
	w.awaitStep(t, "late", 2, agents.Ended)
}

// A step in between would change the idempotency keys of the calls that the agent repeats.
func TestWokenAgentRestartsAtTheSameStep(t *testing.T) {
	t.Parallel()
	w := startTestbed(t, "--max-time", "1h")
	signers, err := agents.ParseSigners(w.key.Line())
	if err != nil {
		t.Fatal(err)
	}
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")
	w.mustSend(t, script{stay(1, 1), computeForever()}.signedBy(t, w.key), nil, "daily")
	w.awaitStep(t, "daily", 1, agents.Waiting)
	w.hosts["site.0"].End(syscall.SIGKILL)

	const sweep = 50 * time.Millisecond
	time.Sleep(12 * sweep) // The stored state becomes due for a refresh.
	w.serveHost(t, agents.Options{Signers: signers, Sweep: sweep, Time: 2 * time.Second}, "daily")
	w.awaitStep(t, "daily", 2, agents.Failed) // The repeated visit runs out of time.
}

// An agent that never waits for long must not block the purge of modules.
func TestBusyAgentStoresItsModuleAgain(t *testing.T) {
	t.Parallel()
	w := startTestbed(t)
	signers, err := agents.ParseSigners(w.key.Line())
	if err != nil {
		t.Fatal(err)
	}
	topics := w.serveHost(t, agents.Options{Signers: signers, Sweep: 300 * time.Millisecond}).topics
	w.mustSend(t, script{stay(1, 50), stay(1, 50)}.signedBy(t, w.key), nil, "busy")
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		status, err := topics.TopicStatus(t.Context(), "agents.code")
		if err == nil && status.First > 1 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("got %+v, %v, want the first copy of the module purged", status, err)
		}
	}
}

func (w *testbed) mustSend(t *testing.T, module []byte, state any, id string) {
	t.Helper()
	if _, err := w.Send(t.Context(), "site.0", module, state, id); err != nil {
		t.Fatal(err)
	}
}

func (w *testbed) awaitStep(t *testing.T, id string, step uint64, status agents.Status) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		a, err := w.Find(t.Context(), id)
		if err == nil && a.Step == step && a.Status == status {
			return
		}
		if a.Status == agents.Failed || time.Now().After(end) {
			t.Fatalf("got %+v, %v, want it %s at step %d", a, err, status, step)
		}
	}
}
