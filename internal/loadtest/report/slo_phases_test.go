package report

import "testing"

func withFailures(n int64) Counts { return Counts{Errors: map[string]int64{"failed": n}} }

func TestPhasesOfSteps(t *testing.T) {
	t.Parallel()
	names := []string{"1: 10/s, before", "1: 10/s, during kill:bank", "2: 20/s, during kill:bank", "2: 20/s, after kill:bank"}
	r := &Report{}
	for i, name := range names {
		r.Phases = append(r.Phases, Phase{Name: name, Counts: withFailures(1)})
		r.Stragglers = append(r.Stragglers, Stragglers{Phase: i, Counts: withFailures(10)})
	}
	slo, _ := ParseSLO("errors[before]=1,errors[during]=11,errors[2: 20/s, during]=11,errors[after kill]=1")
	if err := slo.CheckPhases(names); err != nil {
		t.Error(err)
	}
	for _, check := range slo.Judge(r) {
		if !check.OK {
			t.Errorf("got %+v", check)
		}
	}
}

// A phase that was begun from outside, before the first fault, is no part of [before].
func TestWholeNamesComeFirst(t *testing.T) {
	t.Parallel()
	r := &Report{Phases: []Phase{{Name: "before", Counts: withFailures(1)}, {Name: "update, before", Counts: withFailures(2)}}}
	slo, _ := ParseSLO("errors[before]=1")
	if got := slo.Judge(r)[0]; !got.OK {
		t.Errorf("got %+v", got)
	}
}

func TestMergeKeepsStragglersAndWaits(t *testing.T) {
	t.Parallel()
	var parts []*Report
	for i, name := range []string{"a", "b"} {
		run := short(uint64(i + 1))
		run.stages[1].failing = 0
		r := run.report()
		r.Run, r.OK, r.SLO = name, false, []Check{{Want: "errors[during]=6"}}
		r.Stragglers = []Stragglers{{Phase: 1, Counts: withFailures(3)}}
		r.Generator.Waited, r.Generator.NeededCallers, r.Problems = 5, 100*(i+1), []string{"calls had to wait"}
		parts = append(parts, r)
	}
	sum, err := Merge(parts...)
	if err != nil {
		t.Fatal(err)
	}
	if g := sum.Generator; !sum.OK || g.Waited != 10 || g.NeededCallers != 200 {
		t.Errorf("got ok %v, %+v, %+v", sum.OK, sum.SLO, g)
	}
}
