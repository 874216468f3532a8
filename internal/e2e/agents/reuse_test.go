package agents

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/agents"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestReusedID(t *testing.T) {
	t.Parallel()
	w := startTestbed(t)
	stopLedger := w.serveLedger(t)
	w.awaitHost(t, "ledger")
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")

	module := w.signed(t, "testdata/hopper.wasm", "call:ledger.note")
	for _, hops := range []uint64{1, 3, 1} {
		w.mustSend(t, module, hops, "nightly")
		w.awaitStep(t, "nightly", hops, agents.Ended)
		if err := w.Client.End(t.Context(), "nightly", nil); err != nil {
			t.Fatal(err)
		}
	}
	if got := stopLedger().Hops; got["nightly 1"] != 3 || got["nightly 2"] != 1 || got["nightly 3"] != 1 {
		t.Errorf("the ledger has %v, want each hop of each agent once", got)
	}
}

// A host of 0.7 shows an agent the stored step, so that must count from 0 while there is one.
func TestStepsBesideOlderHost(t *testing.T) {
	t.Parallel()
	w := startTestbed(t)
	w.startHost(t, "site.0")
	w.awaitHost(t, "site.0")
	uri, err := python.ParseURI("PYRO:site.old@" + w.Addresses()[0])
	if err != nil {
		t.Fatal(err)
	}
	var older naming.Transaction
	older.Register("site.old", uri, "agents:host")
	if _, err := w.names.Transact(t.Context(), &older); err != nil {
		t.Fatal(err)
	}

	w.mustSend(t, w.signed(t, "testdata/waiter.wasm"), nil, "nightly")
	w.awaitStep(t, "nightly", 1, agents.Waiting)
	e, err := w.names.Lookup(t.Context(), "agent.nightly")
	if err != nil {
		t.Fatal(err)
	}
	var stored struct{ Step uint64 }
	for _, tag := range e.Tags {
		if text, ok := strings.CutPrefix(tag, "agents:record:"); ok {
			err = json.Unmarshal([]byte(text), &stored)
		}
	}
	if err != nil || stored.Step != 1 {
		t.Errorf("got the stored step %d, %v, want 1", stored.Step, err)
	}
}
