package webui

import (
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/node/console"
	"github.com/pyro-cluster/pyro-cluster/metrics"
)

func TestLongPollsHaveNoLatencyAndUpkeepIsLeftOut(t *testing.T) {
	t.Parallel()
	traffic := NewTraffic()
	served, err := metrics.NewServer(traffic.own, metrics.Options{})
	if err != nil {
		t.Fatal(err)
	}
	served.Method("Pyro.NameServer", "changes").ObserveCall(core.Observation{Took: 2 * time.Second})
	served.Method("Pyro.Cluster", "report_stats").ObserveCall(core.Observation{})
	served.Method("door", "lock").ObserveCall(core.Observation{})
	want := console.Calls{Count: 2}
	want.Took[0] = 1
	if got := traffic.total().Answered; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
