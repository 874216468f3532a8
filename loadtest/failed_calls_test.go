package loadtest

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/pyclient"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/script"
)

func TestWhichFailuresCountInTheLatency(t *testing.T) {
	t.Parallel()
	ofTask := func(r script.Result) error { return r.Err() }
	ofPythonClient := &pyclient.Error{Client: "python-threads", Outcome: core.CallUnknown, Kind: "OutcomeUnknown"}
	cfg := Config{Timeout: 5 * time.Second}
	for _, test := range []struct {
		err    error
		took   time.Duration
		counts bool
	}{
		{context.DeadlineExceeded, time.Second, true},
		{io.EOF, time.Second, false},
		{ofPythonClient, 5 * time.Second, true},
		{ofPythonClient, time.Second, false},
		{ofTask(script.Result{Outcome: script.Unknown, Cause: "timeout"}), time.Second, true},
		{ofTask(script.Result{Outcome: script.Raised, Class: "ReadTimeout"}), time.Second, true},
		{ofTask(script.Result{Outcome: script.NotExecuted, Cause: "overloaded"}), time.Second, false},
		{python.ExceptionClass("builtins.TimeoutError").New("the breaker is open"), time.Millisecond, false},
	} {
		if kind := errorKind(test.err); cfg.hasTimedOut(kind, test.took) != test.counts {
			t.Errorf("%q after %v: want counts=%v", kind, test.took, test.counts)
		}
	}
}

func TestUncoveredErrorsAreExplained(t *testing.T) {
	t.Parallel()
	s := stagedRun{
		faults: []string{"kill:replica@10s+1s"}, slo: "errors{oneway}<50%", rate: 7, slowTask: time.Millisecond, interval: time.Second,
		troubles: []trouble{{from: 20, to: 21, failEvery: 1}},
	}
	rep := s.report(t)
	if !slices.Equal(rep.FailedBy, []string{"errors"}) {
		t.Errorf("got the causes %q", rep.FailedBy)
	}
	for name, write := range map[string]func(io.Writer) error{"text": rep.WriteText, "JUnit": rep.WriteJUnit, "HTML": rep.WriteHTML} {
		var out bytes.Buffer
		if err := write(&out); err != nil || !strings.Contains(out.String(), "FAILED: calls failed that no condition on errors covers") {
			t.Errorf("%s: got %v, %.2000s", name, err, &out)
		}
	}
	for _, want := range []string{`"unknown: failed"`, "belong to call", `"after kill:replica"`, "such as --slo 'errors<1%'"} {
		if len(rep.Problems) != 1 || !strings.Contains(rep.Problems[0], want) {
			t.Errorf("got %q, want one problem with %q", rep.Problems, want)
		}
	}
}

// A generator that only makes load cannot know that its calls failed in the fault of another.
func TestMergeJudgesFailedCallsByTheFaultsOfAllGenerators(t *testing.T) {
	t.Parallel()
	inFault := trouble{from: 11, to: 12, failEvery: 1, hang: 8 * time.Second}
	injector := stagedRun{faults: []string{"kill:replica@10s+1s"}, slo: "max>7s", rate: 7, interval: time.Second}
	for passes, troubles := range map[bool][]trouble{true: {inFault}, false: {inFault, {from: 19, to: 20, failEvery: 1}}} {
		follower := stagedRun{slo: "max>7s", rate: 7, interval: time.Second, troubles: troubles}.report(t)
		sum, err := report.Merge(follower, injector.report(t))
		if err != nil {
			t.Fatal(err)
		}
		if follower.OK || sum.OK != passes || (len(sum.Problems) == 0) != passes || !sum.SLO[0].OK {
			t.Errorf("the follower is ok: %v, and the sum: %v, want %v: %v %q", follower.OK, sum.OK, passes, sum.SLO, sum.Problems)
		}
	}
}

func TestGoodputLeavesOutCallsThatTimedOut(t *testing.T) {
	t.Parallel()
	s := stagedRun{slo: "errors<=100%", rate: 10, interval: time.Minute, troubles: []trouble{{from: 0, to: 30, failEvery: 2, hang: time.Second}}}
	if goodput, err := s.report(t).Goodput(2 * time.Second); err != nil || goodput > 5.1 {
		t.Errorf("got %v, %v; want 5", goodput, err)
	}
}

func TestFirstSuccessMayOutlastItsPhase(t *testing.T) {
	t.Parallel()
	s := stagedRun{
		faults: []string{"kill:replica@10s+1s"}, slo: "errors=0", rate: 2, interval: time.Second,
		troubles: []trouble{{from: -5, to: 99, delay: 4 * time.Second}},
	}
	rep := s.report(t)
	if during := rep.Phases[1]; during.Good == 0 || during.FirstGoodMS < 4000 || during.FirstGoodMS > 4600 {
		t.Errorf("got %d successful calls, and the first after %v ms", during.Good, during.FirstGoodMS)
	}
}

func TestPercentileOfTooFewCallsIsNotJudged(t *testing.T) {
	t.Parallel()
	quick := stagedRun{slo: "errors=0", rate: 2, interval: time.Second}
	slow := quick
	slow.troubles = []trouble{{from: -5, to: 99, delay: time.Second}}
	a, b := []*report.Report{quick.report(t), quick.report(t)}, []*report.Report{slow.report(t), slow.report(t)}
	for runs := 1; runs <= 2; runs++ {
		found, err := report.CompareRuns(a[:runs], b[:runs])
		verdicts := map[string]report.Verdict{}
		for _, d := range found {
			verdicts[d.Figure] = d.Verdict
		}
		if err != nil || verdicts["p50"] != report.Worse || verdicts["p99"] != report.NotKnown {
			t.Errorf("%d runs: got %v, %v", runs, verdicts, err)
		}
	}
}

func TestTimeAfterOverlappingFaultsIsComparedOnce(t *testing.T) {
	t.Parallel()
	s := stagedRun{faults: []string{"kill:replica@10s+3s", "pause:follower@11s+1s", "pause:leader@12s+1s"}, slo: "errors=0", rate: 2, interval: time.Second}
	a, b, c := s.report(t), s.report(t), s.report(t)
	for _, side := range [][]*report.Report{{b}, {b, c}} {
		found, err := report.CompareRuns([]*report.Report{a}, side)
		after := slices.DeleteFunc(found, func(d report.Difference) bool { return d.Figure != "rate" || !strings.HasPrefix(d.Phase, "after") })
		if err != nil || len(after) != 1 {
			t.Errorf("got %+v, %v", after, err)
		}
	}
}
