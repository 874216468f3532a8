package report

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
)

// withTasks makes a report that of a script with a quick task, and a slow one that fails during the fault.
func withTasks(r *Report) *Report {
	quick, slow := short(4), short(3)
	quick.stages[1].failing, slow.slower = 0, 1000
	r.Works = []Work{workOf("look", quick), workOf("pay", slow)}
	r.Works[1].Expected = 7
	r.Script = &Script{
		Path: "bank_load.py", Processes: 1,
		Tasks:  []Task{{Name: "look", OK: 10}, {Name: "pay", OK: 1, Expected: 2, Unknown: 3, Failed: 4}},
		Checks: []Check{{Want: "books_balance", Got: "passed", OK: true}},
	}
	return r
}

func workOf(name string, s simulation) Work {
	r := s.report()
	return Work{Name: name, Rate: s.rate, Counts: r.Total.Counts, Intervals: r.Intervals}
}

// scriptOf returns the run of a script whose tasks are the simulations.
func scriptOf(t *testing.T, tasks map[string]simulation) *Report {
	t.Helper()
	var parts []*Report
	var works []Work
	for _, name := range slices.Sorted(maps.Keys(tasks)) {
		part := tasks[name].report()
		part.Run = name
		parts, works = append(parts, part), append(works, workOf(name, tasks[name]))
	}
	r, err := Merge(parts...)
	if err != nil {
		t.Fatal(err)
	}
	r.Works, r.Script = works, &Script{}
	r.MeasureRecovery()
	return r
}

// TestASlowTaskHidesNothing: among all runs together, those of a quick task look normal even when they take
// a hundred times as long.
func TestASlowTaskHidesNothing(t *testing.T) {
	t.Parallel()
	run := func(slowerInFault float64) *Report {
		export, pay := short(1), short(2)
		export.stages[1].failing, export.slower = 0, 500
		pay.stages[1].failing, pay.stages[1].slower, pay.rate = 0, slowerInFault, 50
		return scriptOf(t, map[string]simulation{"export": export, "pay": pay})
	}
	healthy, hit := run(1), run(100)
	slo, _ := ParseSLO("recovery<1s,recovery{pay}<1s,recovery{export}<1s")
	if got := slo.Judge(hit); got[0].OK || got[1].OK || !got[2].OK {
		t.Errorf("pay was slow for 3 s: %+v", got)
	}
	if got := slo.Judge(healthy); !got[0].OK {
		t.Errorf("no task was hit: %+v", got)
	}

	hit.Script.Checks = []Check{{Want: "books_balance"}}
	differences, err := Compare(healthy, hit)
	if err != nil {
		t.Fatal(err)
	}
	var worse []string
	for _, d := range differences {
		if d.Verdict == Worse {
			worse = append(worse, d.Phase+" "+d.Figure)
		}
	}
	if !slices.Contains(worse, "during kill:replica {pay} p50") || !slices.Contains(worse, " failed-checks") {
		t.Errorf("worse are %q", worse)
	}
}

func TestAPhaseWithoutTheTaskIsLeftOut(t *testing.T) {
	t.Parallel()
	r := withTasks(short(1).report())
	r.Phases[0].Name = "after an earlier fault"
	for i, v := range r.Intervals {
		if v.Phase == 0 {
			r.Works[0].Intervals[i].Counts = Counts{}
		}
	}
	slo, _ := ParseSLO("errors{look}[after]=0,errors{look}[after an]=0")
	if got := slo.Judge(r); !got[0].OK || got[1].OK {
		t.Errorf("got %+v", got)
	}
}

func TestConditionsOnTasks(t *testing.T) {
	t.Parallel()
	r := withTasks(short(1).report())
	for text, want := range map[string]bool{
		"p95{look}<10ms":         true,
		"p95{pay}<10ms":          false,
		"p95{ pay }>10ms":        true,
		"errors{look}=0":         true,
		"errors{pay}=0":          false,
		"errors{pay}[before]=0":  true,
		"errors{pay}[during]<5%": false,
		"errors{look}[during]=0": true,
		"rate{pay}=200":          true,
		"rate{nobody}>=0":        false,
	} {
		slo, err := ParseSLO(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := slo.Judge(r)[0]; got.OK != want {
			t.Errorf("%+v, want ok %v", got, want)
		}
	}
	if l := r.Total.Latency; !(l.P90 < l.P95 && l.P95 < l.P99) {
		t.Errorf("p95 is not between its neighbours: %+v", l)
	}
	for text, want := range map[string]string{
		"p95{}<1s":            "one task in braces",
		"p95{pay<1s":          "one task in braces",
		"twice{pay}=0":        "over all tasks together",
		"gap{pay}<1s":         "over all tasks together",
		"p95[before]{pay}<1s": "the task before the phase",
	} {
		if _, err := ParseSLO(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

// TestCapacityStillLimitsAllErrors: a condition on one task says nothing about the others.
func TestCapacityStillLimitsAllErrors(t *testing.T) {
	t.Parallel()
	slo, _ := ParseSLO("errors{pay}=0,p95{pay}[before]<50ms")
	slo, err := slo.ForCapacity(false)
	if got := names(slo, Condition.String); err != nil || got != "errors{pay}=0, p95{pay}<50ms, errors<1%" {
		t.Errorf("got %s, %v", got, err)
	}
	if limit, ok := slo.Deadline(); ok {
		t.Errorf("the limit of one task became the deadline of all: %v", limit)
	}
}

func TestMergeScripts(t *testing.T) {
	t.Parallel()
	a, b := twoGenerators()
	a, b = withTasks(a), withTasks(b)
	wrong := WrongAnswer{Task: "look", File: "bank_load.py", Line: 12, Code: "assert a < b", Seed: 99, Count: 2}
	a.Script.WrongAnswers, b.Script.WrongAnswers = []WrongAnswer{wrong}, []WrongAnswer{wrong}
	b.Script.Checks[0] = Check{Want: "books_balance", Got: "they do not"}
	b.Generator.Saturated, b.OK, b.Problems = true, false, []string{"the check failed"}
	sum, err := Merge(a, b)
	if err != nil {
		t.Fatal(err)
	}
	var saved bytes.Buffer
	if err := sum.Write(&saved); err != nil {
		t.Fatal(err)
	}
	if sum, err = Read(&saved); err != nil {
		t.Fatal(err)
	}

	if got, want := sum.Script.Tasks[1], (Task{"pay", 2, 4, 6, 8}); got != want || a.Script.Tasks[1].OK != 1 {
		t.Errorf("the sum has %+v, want %+v, and the first report now has %+v", got, want, a.Script.Tasks[1])
	}
	during := func(r *Report) int64 { return r.ofWork("pay").Phases[1].Failed() }
	if sum.Works[1].Expected != 14 || during(sum) != 2*during(a) {
		t.Errorf("pay has %d expected, and %d failed during the fault", sum.Works[1].Expected, during(sum))
	}
	const headline = "FAILED: 4 wrong answers, and the check books_balance did not pass; THE GENERATOR WAS SATURATED"
	var text, page strings.Builder
	if err := sum.WriteText(&text); err != nil || sum.OK || !strings.Contains(text.String(), headline) {
		t.Errorf("ok is %v, and the text is (%v):\n%s", sum.OK, err, &text)
	}
	if err := sum.WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{headline, "bank_load.py:12", "assert a &lt; b", "<td>99</td>", "they do not", "<td>pay</td>"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if _, err := Compare(a, b); err == nil || !strings.Contains(err.Error(), "saturated in B") {
		t.Errorf("a saturated run was compared: %v", err)
	}
}
