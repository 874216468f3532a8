package loadtest

import (
	"context"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/tier"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/search"
	"github.com/pyro-cluster/pyro-cluster/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/traffic"
)

// queueModel runs the generator, in simulated time, against four workers that take 100 ms for each
// call: 40 calls/s.  After 2 s the workers stall for the given time.
func queueModel(t *testing.T, rate float64, callers int, stall time.Duration, conditions string) (rep *report.Report) {
	synctest.Test(t, func(t *testing.T) {
		workers, fault := make(chan struct{}, 4), time.Now().Add(2*time.Second)
		work := traffic.Work{Name: workAdd, Weight: 1, Call: func(context.Context, ledger.ID) traffic.Result {
			workers <- struct{}{}
			defer func() { <-workers }()
			if !time.Now().Before(fault) {
				time.Sleep(time.Until(fault.Add(stall)))
			}
			time.Sleep(100 * time.Millisecond)
			return traffic.Result{Fate: ledger.Acked}
		}}
		cfg := &Config{Settings: Settings{Callers: callers}, steps: []traffic.Step{{Rate: rate, For: 10 * time.Second}}}
		rec := traffic.NewRecorder(traffic.RecorderOptions{Interval: 250 * time.Millisecond, Works: []string{workAdd}})
		summary, err := traffic.Run(t.Context(), cfg.load(), []traffic.Work{work}, rec, nil)
		if err != nil {
			t.Fatal(err)
		}
		if cfg.slo, err = report.ParseSLO(conditions); err != nil {
			t.Fatal(err)
		}
		r := &run{cfg: cfg, target: &target{}, faults: []report.Fault{{At: 2}}}
		rep = r.report(t.Context(), &measurement{record: rec.Record(), summary: summary}, nil)
		r.judge(t.Context(), rep)
	})
	return rep
}

// A stall of 2 s at half the capacity leaves a backlog that takes another 2 s.
func TestRecoveryIncludesBacklog(t *testing.T) {
	t.Parallel()
	rep := queueModel(t, 20, 16, 2*time.Second, "errors=0")
	if got := *rep.Faults[0].RecoveryMS; math.Abs(got-4000) > 250 {
		t.Errorf("got %v ms, want 4,000 within one interval", got)
	}
}

func TestCapacityOfQueueModel(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, test := range []struct {
		callers int
		stall   time.Duration
		slo     string
		rate    float64
		limit   report.Limit
	}{
		{16, 0, "p99<200ms", 40, report.LimitSLO},
		{16, 2 * time.Second, "recovery<=4s", 20, report.LimitSLO},
		{3, 0, "p99<200ms", 30, report.LimitGenerator},
	} {
		var s report.Search
		err := search.Run(&s, search.Options{Start: 7, Max: 1000, Precision: 0.02, Callers: test.callers}, func(rate float64) (report.Trial, error) {
			return queueModel(t, rate, test.callers, test.stall, test.slo).Trial(rate), nil
		})
		if err != nil || math.Abs(s.Rate-test.rate) > 1 || s.Limit != test.limit {
			t.Errorf("%+v: got %v calls/s, %s, %v", test, s.Rate, s.Detail, err)
		}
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
		r := new(run)
		r.doubts(&measurement{record: traffic.Record{Phases: []traffic.Phase{
			{To: 5 * time.Second, Counts: traffic.Counts{Good: good}},
			{From: 5 * time.Second, To: 5001 * time.Millisecond},
		}}})
		if r.overloaded != want {
			t.Errorf("%d successful calls before it: got problems %q", good, r.problems)
		}
	}
}
