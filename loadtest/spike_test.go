package loadtest

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// shedSpike is a run whose service sheds a spike of 100 calls a second, from 10 s to 14 s.
func shedSpike() stagedRun {
	return stagedRun{
		rate: 10, slo: "recovery<7s,errors[after spike]=0", spikes: []stagedSpike{{10, 10 * time.Second, 4 * time.Second}},
		queue: &model{service: 200 * time.Millisecond, workers: 6, sheds: 700 * time.Millisecond},
	}
}

func describePhases(rep *report.Report) string {
	var texts []string
	for _, p := range rep.Phases {
		texts = append(texts, fmt.Sprintf("%.0f %s", p.From, p.Name))
	}
	return strings.Join(texts, "; ")
}

func TestReportOfSpikes(t *testing.T) {
	t.Parallel()
	s := shedSpike()
	s.spikes = append(s.spikes, stagedSpike{2, 24 * time.Second, time.Second})
	s.faults = []string{"pause:follower@18s+1s"}
	rep := s.report(t)
	checkReport(t, rep)
	const phases = "0 before; 10 during spike; 16 after spike; 18 during pause:follower; 21 after pause:follower; 24 during spike #2; 27 after spike #2"
	if got := describePhases(rep); got != phases {
		t.Errorf("got the phases %q", got)
	}
	first := rep.Faults[0]
	if len(rep.Faults) != 3 || first.Spec != "spike@10s+4s" || first.At != 10 || first.Healed != 14 || first.Settled != 16 {
		t.Errorf("got the faults %+v", rep.Faults)
	}
	if !rep.OK || len(rep.Warnings) > 0 || rep.Generator.Due != 25*10+4*100+20 {
		t.Errorf("ok is %v, with the warnings %q and %+v", rep.OK, rep.Warnings, rep.Generator)
	}
	var text, page strings.Builder
	if err := rep.WriteText(&text); err != nil || !strings.Contains(strings.Join(strings.Fields(text.String()), " "), "spike@10s+4s 100/s 10.00 s") {
		t.Errorf("got %v, and\n%s", err, &text)
	}
	if err := rep.WriteHTML(&page); err != nil || !strings.Contains(page.String(), `{"at":10,"healed":14,"label":"spike",`) {
		t.Errorf("got %v, or the plots have no band for the spike", err)
	}
}

func TestUnrecoveredSpikeIsWorse(t *testing.T) {
	t.Parallel()
	s := shedSpike()
	s.slo = "errors[after spike]=0"
	healthy := s.report(t)
	s.troubles = []trouble{{from: 12, to: 28.7, delay: 600 * time.Millisecond}}
	found, err := report.Compare(healthy, s.report(t))
	if err != nil || !slices.ContainsFunc(found, func(d report.Difference) bool { return d.Figure == "failed-runs" && d.Verdict == report.Worse }) {
		t.Errorf("got %v and %+v", err, found)
	}
}

func TestMergeOfSpikes(t *testing.T) {
	t.Parallel()
	const slo = "recovery<7s,errors[after spike]=0"
	for _, test := range []struct {
		name      string
		offset    time.Duration // how much later the second generator began
		faults    []string      // only the first generator injects them
		firstSLO  string
		staysSlow bool
	}{
		{name: "together", firstSLO: slo + ",errors[before]=0"},
		{name: "the second is late", offset: 800 * time.Millisecond, firstSLO: slo + ",errors[before]=0"},
		{name: "the second is early", offset: -800 * time.Millisecond, firstSLO: slo + ",errors[before]=0"},
		{name: "with a fault", offset: 800 * time.Millisecond, faults: []string{"pause:follower@22s+1s"}, firstSLO: slo + ",errors[during pause]=0"},
		{name: "slow for good", offset: -800 * time.Millisecond, faults: []string{"pause:follower@22s+1s"}, firstSLO: slo, staysSlow: true},
	} {
		first, second := shedSpike(), shedSpike()
		first.faults, first.slo = test.faults, test.firstSLO
		if len(test.faults) == 0 {
			second.slo = test.firstSLO
		}
		if test.staysSlow {
			first.troubles = []trouble{{from: 12, to: 99, delay: 300 * time.Millisecond}}
		}
		a, b := first.report(t), second.report(t)
		b.RecordingStarted = a.RecordingStarted.Add(test.offset)
		sum, err := report.Merge(a, b)
		if err != nil {
			t.Fatalf("%s: %v", test.name, err)
		}
		if sum.OK == test.staysSlow || len(sum.SLO) != len(a.SLO) {
			t.Errorf("%s: ok is %v: %v %q", test.name, sum.OK, sum.SLO, sum.Problems)
		}
		length := sum.Faults[0].Healed - sum.Faults[0].At
		if len(sum.Faults) != 1+len(test.faults) || math.Abs(length-4-test.offset.Abs().Seconds()) > 1e-6 || sum.Load.Steps[1].Rate != 200 {
			t.Errorf("%s: got the faults %+v, and the steps %v", test.name, sum.Faults, sum.Load.Steps)
		}
	}
}

func TestRunsWithOtherSpikesDoNotMatch(t *testing.T) {
	t.Parallel()
	higher, later := shedSpike(), shedSpike()
	higher.spikes[0].factor = 12
	later.spikes[0].at = 12 * time.Second
	usual := shedSpike().report(t)
	if _, err := report.Compare(usual, higher.report(t)); err == nil || !strings.Contains(err.Error(), "120/s for 4s") {
		t.Errorf("compare: got %v", err)
	}
	if _, err := report.Merge(usual, later.report(t)); err == nil || !strings.Contains(err.Error(), "steps") {
		t.Errorf("merge: got %v", err)
	}
}

func TestSlowServiceAfterASpikeIsWorse(t *testing.T) {
	t.Parallel()
	s := shedSpike()
	healthy := s.report(t)
	s.troubles = []trouble{{from: 12, to: 99, delay: 300 * time.Millisecond}}
	found, err := report.Compare(healthy, s.report(t))
	isSlower := func(d report.Difference) bool {
		return d.Phase == "after spike" && d.Figure == "p50" && d.Verdict == report.Worse
	}
	if err != nil || !slices.ContainsFunc(found, isSlower) {
		t.Errorf("got %+v, %v", found, err)
	}
}

func TestSpikeWithTooFewCallersSaysSo(t *testing.T) {
	t.Parallel()
	s := shedSpike()
	s.queue = &model{service: 2 * time.Second, workers: 1000}
	s.spikes[0].factor = 40
	rep := s.report(t)
	if said := fmt.Sprint(rep.Problems, rep.Warnings); !strings.Contains(said, "had to wait in the generator") || rep.Generator.NeededCallers < 800 {
		t.Errorf("got %s, and %+v", said, rep.Generator)
	}
}

// On a busy machine, the goroutine that follows the schedule may wake after the callers.
func TestFirstCallOfASpikeBeginsItsPhase(t *testing.T) {
	t.Parallel()
	cfg := shedSpike().config(t)
	synctest.Test(t, func(t *testing.T) {
		rec := traffic.NewRecorder(traffic.RecorderOptions{Interval: time.Second, Works: []string{"call"}, First: "before"})
		r := newRun(&cfg, silent{})
		r.phases = &phases{begin: rec.Begin, endSpan: rec.EndSpan}
		work := newSpikeSchedule(r, rec).guard(traffic.Work{Name: "call", Weight: 1, Call: func(context.Context, ledger.ID) traffic.Result {
			return traffic.Result{Fate: ledger.Acked}
		}})
		if _, err := traffic.Run(t.Context(), cfg.load(), []traffic.Work{work}, rec, nil); err != nil {
			t.Fatal(err)
		}
		if got := rec.Record().Phases; len(got) != 2 || got[0].Good != 100 {
			t.Errorf("got %+v, want the 100 calls before the spike in a phase of their own", got)
		}
	})
}

// Simulated time has no scheduling lag, so the test supplies it.
func TestLateGeneratorIsReportedForASpike(t *testing.T) {
	t.Parallel()
	cfg := shedSpike().config(t)
	for late, isReported := range map[int64]bool{1: false, 20: true} { // the spike has 400 calls
		lag := hdrhistogram.NewPacked(100, int64(time.Minute), 3)
		_ = lag.RecordValues(int64(time.Millisecond), 100_000)
		_ = lag.RecordValues(int64(time.Second), late)
		r := newRun(&cfg, silent{})
		r.faults = []report.Fault{{Spec: "spike@10s+4s"}}
		r.doubtSpikes(&measurement{summary: traffic.Summary{Lag: lag}})
		if strings.Contains(fmt.Sprint(r.warnings), "lacked CPU") != isReported {
			t.Errorf("%d late calls: got the warnings %q", late, r.warnings)
		}
	}
}
