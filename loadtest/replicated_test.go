package loadtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

func TestSpawnReplicated(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Spawn{
		"replicated=3":                    {Nodes: 3, Replicas: 3, Mode: modeActive},
		"replicated-python=2,state=1KiB":  {Nodes: 3, Python: 2, Mode: modePrimary, StateBytes: 1024},
		"replicated-python=3,mode=active": {Nodes: 3, Python: 3, Mode: modeActive},
		"python=1,library=pyro_cluster":   {Nodes: 3, Python: 1, Package: true},
	} {
		if got, err := ParseSpawn(text); err != nil || got != want {
			t.Errorf("%s: got %+v, %v; want %+v", text, got, err, want)
		}
	}
}

func TestReplicatedRefusals(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(s *Settings){
		"two kinds of targets":         func(s *Settings) { s.Spawn += ",replicas=1" },
		"want primary, active":         func(s *Settings) { s.Spawn += ",mode=passive" },
		"no Python servers":            func(s *Settings) { s.Spawn += ",library=pyro_cluster" },
		"serves in primary mode":       func(s *Settings) { s.Spawn = "replicated-python=3,library=pyro_cluster,mode=active" },
		"and stateless servers":        func(s *Settings) { s.Spawn = "python=3,mode=primary" },
		"needs a replicated counter":   func(s *Settings) { s.Spawn, s.Work = "replicas=3", "read" },
		"counter has add and read":     func(s *Settings) { s.Work = "echo:1KiB" },
		"declares its own contracts":   func(s *Settings) { s.Contract = contractIdempotent },
		"has no primary":               func(s *Settings) { s.Fault = []string{"kill:primary@1s"} },
		`there is no target "any"`:     func(s *Settings) { s.Fault = []string{"kill:any@1s"} },
		"random faults need --spawn":   func(s *Settings) { s.Spawn, s.Target, s.Fault = "", "PYRONAME:x", []string{"random:any@1s+1s"} },
		`--client has "python"`:        func(s *Settings) { s.Client = []string{"python"} },
		"--via-router works only with": func(s *Settings) { s.Client, s.ViaRouter = []string{clientAsyncio}, true },
		"--logs keeps the output of":   func(s *Settings) { s.Spawn, s.Target, s.Logs = "", "PYRONAME:x", "logs" },
	} {
		s := Defaults()
		s.Spawn = "replicated=3"
		change(&s)
		if _, err := s.Config(asText); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// TestReplicated kills a member and the leader under each kind of counter.  The rate is not judged.
func TestReplicated(t *testing.T) {
	tier.Long(t)
	t.Setenv("PYTHONPATH", e2e.Path("python"))
	for _, test := range []struct {
		spawn, member string
		clients       []string
	}{
		{"replicated=3", targetReplica, nil},
		{"replicated-python=3,mode=active", targetReplica, nil},
		{"replicated-python=3", targetPrimary, nil},
		{"replicated-python=3,library=pyro_cluster", targetPrimary, []string{clientThreads, clientAsyncio}},
	} {
		t.Run(test.spawn, func(t *testing.T) {
			t.Parallel()
			rep, _ := runOf(t, config(t, func(s *Settings) {
				s.Spawn, s.Client, s.Python = test.spawn, test.clients, e2e.Python(t)
				s.Work, s.Callers, s.Rate, s.Duration, s.Timeout = "add=3,read", 4, "40", 6*time.Second, time.Minute
				s.Fault = []string{"kill:" + test.member + "@500ms+500ms", "kill:leader@3s+500ms"}
			}))
			l := rep.Ledger
			if rep.Total.Failed() != 0 || l == nil || !l.Complete || l.Calls == 0 || l.Ran != l.Calls || l.Twice != 0 || len(rep.Faults) != 2 {
				t.Errorf("errors %v, ledger %+v, faults %+v: want that each call was answered and applied once", rep.Total.Errors, l, rep.Faults)
			}
		})
	}
}

// BenchmarkModes prints primary mode against active mode, on three stock Pyro5 servers with a state
// of 1 KiB.  The modes take turns, so that a change of the machine's load hits both.
//
//	go test -run - -bench Modes -benchtime 3x ./loadtest
func BenchmarkModes(b *testing.B) {
	for _, callers := range []int{1, 16} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			var active, primary float64
			for b.Loop() {
				active += counterRate(b, modeActive, callers)
				primary += counterRate(b, modePrimary, callers)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(active/float64(b.N), "active-calls/s")
			b.ReportMetric(primary/float64(b.N), "primary-calls/s")
			b.ReportMetric(primary/active, "primary/active")
		})
	}
}

// counterRate returns the increments a second of a run in which none failed, was lost or doubled.
func counterRate(b *testing.B, mode string, callers int) float64 {
	rep, err := Run(b.Context(), config(b, func(s *Settings) {
		s.Spawn, s.Python, s.Callers = "nodes=3,replicated-python=3,state=1KiB,mode="+mode, e2e.Python(b), callers
		s.Warmup, s.Duration, s.SLO = time.Second, 3*time.Second, "errors=0,twice=0,lost=0"
	}), &notes{t: quiet{b}})
	if err != nil {
		b.Fatal(err)
	}
	if !rep.OK {
		b.Fatalf("%s mode: SLO %+v, problems %q", mode, rep.SLO, rep.Problems)
	}
	return rep.Total.Rate
}

// quiet drops logs, which a benchmark would always print.
type quiet struct{ testing.TB }

func (quiet) Log(...any) {}
