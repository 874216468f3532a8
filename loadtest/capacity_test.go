package loadtest

import (
	"context"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

func TestCapacityLimitedByCallers(t *testing.T) {
	t.Parallel()
	cfg := modelConfig(t, 7, func(s *Settings) { s.SLO, s.Callers = "p99<200ms", 3 })
	got := model{service: 100 * time.Millisecond, workers: 4}.search(t, cfg, CapacityOptions{Precision: 0.02}).Searches[0]
	if math.Abs(got.Rate-30) > 1 || got.Limit != report.LimitGenerator {
		t.Errorf("got %v calls/s, %s; want 30, limited by the generator", got.Rate, got.Detail)
	}
}

// forgetfulCounter acknowledges increments, and has none in its ledger.
type forgetfulCounter struct{ total atomic.Int64 }

func (c *forgetfulCounter) Increment(string, int) int64 { return c.total.Add(1) }
func (c *forgetfulCounter) Ledger() map[string][]int    { return map[string][]int{} }
func (c *forgetfulCounter) Forget(string)               {}

func TestCapacityStopsAtLostCalls(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	uri, err := d.Register("counter", new(forgetfulCounter), expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	go d.Serve(t.Context())
	got, err := FindCapacity(t.Context(), config(t, func(s *Settings) {
		s.Target, s.Replicated, s.SLO, s.Callers, s.Duration = uri.String(), true, "lost=0", 1, 100*time.Millisecond
	}), CapacityOptions{}, &notes{t: t})
	if err != nil || got.OK || !strings.Contains(got.Problems[0], "trial 1, 100 calls/s without faults: the ledger violates lost=0") {
		t.Errorf("got %+v, %v", got, err)
	}
}

// backlogged refuses as many calls as it has yet to work off.
type backlogged struct{ backlog atomic.Int64 }

func (b *backlogged) Work() error {
	if b.backlog.Add(-1) >= 0 {
		return errModel
	}
	return nil
}

// onStage passes the stages to a function.
type onStage struct {
	*notes
	do func(text string)
}

func (o onStage) Stage(text string) { o.do(text) }

func TestCapacityWaitsForBacklog(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	server := new(backlogged)
	uri, err := d.Register("shop", server, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	go d.Serve(t.Context())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	waits := 0
	got, err := FindCapacity(ctx, config(t, func(s *Settings) {
		s.Call, s.SLO, s.Rate, s.Warmup, s.Duration = uri.String()+" work", "p99<1m", "10", 0, 100*time.Millisecond
	}), CapacityOptions{}, onStage{&notes{t: t}, func(text string) {
		switch {
		case strings.HasPrefix(text, "trial 2,"):
			server.backlog.Store(preflightTries + 1)
		case strings.HasPrefix(text, "trial 3,"):
			server.backlog.Store(math.MaxInt64)
		case strings.Contains(text, "waiting for the target"):
			if waits++; waits == 2 {
				cancel()
			}
		}
	}})
	if err != nil || got.OK || len(got.Searches[0].Trials) != 2 || got.Searches[0].Trials[1].Failed > 0 || waits != 2 {
		t.Errorf("got %+v, %v after %d waits; want two trials without errors", got, err, waits)
	}
}

func TestCapacityWithFaults(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	uri, n := serveAlone(t, ""), &notes{t: t}
	got, err := FindCapacity(t.Context(), config(t, func(s *Settings) {
		s.Target, s.SLO, s.Duration, s.Fault = uri.String(), "max[during]<1m", 2*time.Second, []string{"slow:replica@100ms+100ms"}
	}), CapacityOptions{MaxRate: 1}, n)
	if err != nil || !got.OK || len(got.Searches) != 2 || got.Searches[1].Limit != report.LimitMaxRate {
		t.Fatalf("got %+v, %v", got, err)
	}
	if want := 2 * len(got.Searches[1].Trials); len(n.faults) != want {
		t.Errorf("got %d fault events, want %d: an injection and a healing for each trial of the second search", len(n.faults), want)
	}
}

func TestCapacityRefusals(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(s *Settings){
		"no --slo":          func(s *Settings) { s.SLO = "" },
		"varies the rate":   func(s *Settings) { s.SLO = "rate>5" },
		"phases of a trial": func(s *Settings) { s.SLO = "p99[druing]<1s" },
		"needs a --fault":   func(s *Settings) { s.SLO = "p99[during]<1s" },
		"give one rate":     func(s *Settings) { s.Rate = "1:1s,2:1s" },
		"add +DURATION":     func(s *Settings) { s.Fault, s.FaultExec = []string{"kill:replica@1s"}, []string{"true"} },
	} {
		cfg := config(t, func(s *Settings) { s.Target, s.SLO = "PYRONAME:x", "p99<1s"; change(s) })
		if err := (CapacityOptions{}).Check(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// A fault may settle so shortly before the end that no call falls into the last phase.
func TestEmptyLastPhase(t *testing.T) {
	t.Parallel()
	for good, want := range map[int64]bool{100: false, 0: true} {
		r := newRun(&Config{}, nil)
		r.doubts(&measurement{record: traffic.Record{Phases: []traffic.Phase{
			{To: 5 * time.Second, Good: good},
			{From: 5 * time.Second, To: 5001 * time.Millisecond},
		}}})
		if r.overloaded != want {
			t.Errorf("%d successful calls before it: got problems %q", good, r.problems)
		}
	}
}
