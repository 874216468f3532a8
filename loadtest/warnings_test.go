package loadtest

import (
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

func TestKillsThatHitNoTask(t *testing.T) {
	t.Parallel()
	const kill = "kill:bank@1s+1s,every=2s"
	for name, test := range map[string]struct {
		spec, target string
		stragglers   []report.Stragglers
		warns        bool
	}{
		"no round hits":                {kill, kindSpawned, []report.Stragglers{{Phase: 1}}, true},
		"the second round hits":        {kill, kindSpawned, []report.Stragglers{{Phase: 2}}, false},
		"tasks ran during the command": {kill, kindScript, nil, false},
		"a pause":                      {"pause:bank@1s+1s,every=2s", kindSpawned, nil, false},
	} {
		rep := &report.Report{
			Script:     &report.Script{},
			Target:     report.Target{Kind: test.target},
			Phases:     []report.Phase{{To: 1}, {To: 2}, {To: 3}, {To: 4}},
			Intervals:  []report.Interval{{From: 1, To: 1.1, Good: 1}},
			Faults:     []report.Fault{{Spec: test.spec, At: 1.001, TookMS: 200}, {Spec: test.spec, At: 3.001, TookMS: 200}},
			Stragglers: test.stragglers,
		}
		addWarnings(rep)
		if strings.HasPrefix(strings.Join(rep.Warnings, ""), "no task was running at kill:bank,") != test.warns {
			t.Errorf("%s: got %q", name, rep.Warnings)
		}
	}
}

func TestWaitsForACaller(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		service            time.Duration
		slo                string
		problems, warnings int
	}{
		"none waits":             {50 * time.Millisecond, "max<1ms", 0, 0},
		"the condition holds":    {time.Second, "max<1h", 0, 1},
		"the condition does not": {time.Second, "max<2s", 1, 0},
		"the rest is never sent": {time.Minute, "max<1h", 0, 1},
	} {
		cfg := modelConfig(t, 10, func(s *Settings) { s.Callers, s.Warmup, s.SLO = 1, 0, test.slo })
		_, rep := model{service: test.service, workers: 100}.run(t, cfg)
		mentions := func(texts []string) int { return strings.Count(strings.Join(texts, ""), "99 of 100 calls had to wait") }
		if mentions(rep.Problems) != test.problems || mentions(rep.Warnings) != test.warnings {
			t.Errorf("%s: got the problems %q, and the warnings %q", name, rep.Problems, rep.Warnings)
		}
	}
}

func TestRefusedConnectionsAreExplained(t *testing.T) {
	t.Parallel()
	rep := &report.Report{
		Load:     report.Load{Callers: 250},
		Messages: []report.Message{{Text: "connection rejected: no free workers, increase server threadpool size"}},
		SLO:      []report.Check{{Want: "errors=0"}},
	}
	addWarnings(rep)
	if !strings.Contains(strings.Join(rep.Warnings, ""), "give fewer --callers") {
		t.Errorf("got %q", rep.Warnings)
	}
}
