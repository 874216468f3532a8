package agents

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/agents"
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
