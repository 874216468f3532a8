package report

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func find(t testing.TB, d []Difference, phase, figure string) Difference {
	t.Helper()
	for _, v := range d {
		if v.Phase == phase && v.Figure == figure {
			return v
		}
	}
	t.Fatalf("no %s of phase %q in %+v", figure, phase, d)
	return Difference{}
}

func compare(t testing.TB, a, b *Report) []Difference {
	t.Helper()
	d, err := Compare(a, b)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// TestCompareTellsApart: runs of the same thing are the same, and a fifth more latency is found,
// both ways.
func TestCompareTellsApart(t *testing.T) {
	t.Parallel()
	const pairs = 15
	falsely, missed := 0, 0
	for i := range uint64(pairs) {
		a, same, slower := oneStage(2*i+1, 1).report(), oneStage(2*i+2, 1).report(), oneStage(2*i+2, 1.2).report()
		for _, d := range compare(t, a, same) {
			if d.Verdict == Worse || d.Verdict == Better {
				falsely++
			}
		}
		if find(t, compare(t, a, slower), "run", "p50").Verdict != Worse {
			missed++
		}
		if find(t, compare(t, slower, a), "run", "p50").Verdict != Better {
			missed++
		}
	}
	if falsely > 1 { // each pair compares five figures
		t.Errorf("%d of %d pairs of runs of the same thing had a figure that differed, want hardly any", falsely, pairs)
	}
	if missed > 2 {
		t.Errorf("a fifth more latency was missed %d times in %d pairs, both ways", missed, pairs)
	}
}

func TestCompareRules(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, figure string
		change       func(a, b *Report)
		want         Verdict
		reason       string
	}{
		{"no failed call, and a hundred", "errors", func(a, b *Report) { b.Phases[0].Errors = map[string]int64{"x": 100} }, Worse, ""},
		{"a hundred, and none", "errors", func(a, b *Report) { a.Phases[0].Errors = map[string]int64{"x": 100} }, Better, ""},
		{"three failed calls, and four", "errors", func(a, b *Report) {
			a.Phases[0].Errors, b.Phases[0].Errors = map[string]int64{"x": 3}, map[string]int64{"x": 4}
		}, Inconclusive, ""},
		{"three failed calls, and six: by chance", "errors", func(a, b *Report) {
			a.Phases[0].Errors, b.Phases[0].Errors = map[string]int64{"x": 3}, map[string]int64{"x": 6}
		}, Inconclusive, ""},
		{"no failed call", "errors", func(a, b *Report) {}, Same, ""},
		{"30 % failed, and 40 %", "errors", func(a, b *Report) {
			a.Phases[0].Errors, b.Phases[0].Errors = map[string]int64{"x": 1714}, map[string]int64{"x": 2667}
		}, Worse, ""},
		{"a stall, which few intervals show", "p99", func(a, b *Report) { b.Phases[0].Latency.P99 *= 16 }, Inconclusive, ""},
		{"one gap ten times as long", "gap", func(a, b *Report) { a.Phases[0].GapMS, b.Phases[0].GapMS = 50, 500 }, Inconclusive, ""},
		{"such a gap every second", "gap", func(a, b *Report) {
			a.Phases[0].GapMS, b.Phases[0].GapMS = 50, 500
			for i := 0; i < len(b.Intervals); i += 2 {
				b.Intervals[i].GapMS = 500
			}
		}, Worse, ""},
		{"too few calls", "p99", func(a, b *Report) { b.Intervals = b.Intervals[:1] }, NotKnown, "B has 200 of at least 400 calls"},
		{"a damaged histogram", "p99", func(a, b *Report) { a.Intervals[3].Latency.Histogram = "x" }, NotKnown, "a histogram is missing or damaged in A"},
		{"a fifth less throughput", "rate", func(a, b *Report) { b.Phases[0].Rate *= 0.8 }, Worse, ""},
		{"a gap a little longer", "gap", func(a, b *Report) { a.Phases[0].GapMS, b.Phases[0].GapMS = 10, 90 }, Same, ""},
		{"too few intervals", "rate", func(a, b *Report) { b.Intervals = b.Intervals[:4] }, NotKnown, "B has 4 of at least 5 intervals"},
		{"no successful call", "gap", func(a, b *Report) {
			a.Phases[0].Counts = Counts{Errors: map[string]int64{"x": 3}}
		}, NotKnown, "there is no successful call in A"},
		{"no call ended any more", "rate", func(a, b *Report) {
			b.Phases[0].Counts, b.Phases[0].Rate = Counts{}, 0
		}, Worse, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			a, b := oneStage(1, 1).report(), oneStage(2, 1).report()
			test.change(a, b)
			if got := find(t, compare(t, a, b), "run", test.figure); got.Verdict != test.want || got.Reason != test.reason {
				t.Errorf("got %+v, want %q, %q", got, test.want, test.reason)
			}
		})
	}
}

// The gap of a failover is a single one, and no coincidence.
func TestCompareGapOfAFault(t *testing.T) {
	t.Parallel()
	a, b := short(1).report(), short(1).report()
	b.Phases[1].GapMS = 3 * max(a.Phases[1].GapMS, 200)
	if got := find(t, compare(t, a, b), b.Phases[1].Name, "gap"); got.Verdict != Worse {
		t.Errorf("got %+v, want %q", got, Worse)
	}
	a.Phases[0].GapMS = b.Phases[1].GapMS
	if got := find(t, compare(t, a, b), b.Phases[1].Name, "gap"); got.Verdict != Inconclusive {
		t.Errorf("the service has such gaps by itself: got %+v, want %q", got, Inconclusive)
	}
}

// The files in testdata/releases are reports that the releases wrote.
func TestCompareReportsOfReleases(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("testdata/releases/*.json")
	if len(files) < 5 {
		t.Fatalf("got the files %q", files)
	}
	var reports []*Report
	for _, file := range files {
		saved, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		r, err := Read(bytes.NewReader(saved))
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		reports = append(reports, r)
	}
	for i, r := range reports {
		for _, figure := range []string{"rate", "p50", "p99", "errors", "gap"} {
			if got := find(t, compare(t, reports[0], r), r.Phases[0].Name, figure); got.Verdict == NotKnown {
				t.Errorf("%s: got %+v", files[i], got)
			}
		}
		if d := compare(t, r, r); AnyWorse(d) {
			t.Errorf("%s is worse than itself: %+v", files[i], d)
		}
	}
	if _, err := CompareRuns(reports[:2], reports[2:]); err != nil {
		t.Error(err)
	}
}

func TestCompareLedgers(t *testing.T) {
	t.Parallel()
	a, b := oneStage(1, 1).report(), oneStage(2, 1).report()
	a.Ledger, b.Ledger = &Ledger{Complete: true}, &Ledger{Complete: true}
	b.Ledger.Twice = 1
	if got := find(t, compare(t, a, b), "", "twice"); got.Verdict != Worse {
		t.Errorf("one call that ran twice: got %+v, want %q", got, Worse)
	}
	b.Ledger.Complete = false
	for reason, ledger := range map[string]*Ledger{"the ledger was not read to its end in B": b.Ledger, "there is no ledger in B": nil} {
		b.Ledger = ledger
		if got := find(t, compare(t, a, b), "", "twice"); got.Verdict != NotKnown || got.Reason != reason {
			t.Errorf("got %+v, want %q, %q", got, NotKnown, reason)
		}
		var text bytes.Buffer
		line := "not judged, as " + reason + ": (whole run) twice, (whole run) lost, (whole run) phantom.\n"
		if err := WriteComparison(&text, a, b, compare(t, a, b)); err != nil || !strings.Contains(text.String(), line) {
			t.Errorf("got %v, %q; want a line %q", err, text.String(), line)
		}
	}
}

func TestCompareRefuses(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		change func(r *Report)
		want   string
	}{
		{"too few callers", func(r *Report) { r.Load.Callers, r.Generator.Waited = 8, 1 }, "calls waited for a free caller in a run with --callers 8"},
		{"works", func(r *Report) { r.Load.Works = []string{"other"} }, "load"},
		{"length", func(r *Report) { r.Load.DurationS++ }, "load"},
		{"target", func(r *Report) { r.Target.Kind = "object" }, "kind of target"},
		{"proxy", func(r *Report) { r.Target.Proxied = !r.Target.Proxied }, "proxy in front"},
		{"faults", func(r *Report) { r.Faults = append(r.Faults, Fault{Spec: "reset:replica@1s"}) }, "faults"},
		{"schema", func(r *Report) { r.Schema = "other/9" }, "schema"},
	} {
		a, b := oneStage(1, 1).report(), oneStage(2, 1).report()
		test.change(b)
		if _, err := Compare(a, b); err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want one line with %q", test.name, err, test.want)
		}
	}
}

func TestCompareAcceptsSpareCallersOfAnOpenLoop(t *testing.T) {
	t.Parallel()
	a, b := oneStage(1, 1).report(), oneStage(2, 1).report()
	b.Load.Callers *= 2
	compare(t, a, b)
	a.Load.Mode, b.Load.Mode = "closed", "closed"
	if _, err := Compare(a, b); err == nil || !strings.Contains(err.Error(), "128 callers") {
		t.Errorf("closed loops: got %v", err)
	}
}

func TestCompareRefusesAnOldReportWithTimeouts(t *testing.T) {
	t.Parallel()
	saved, err := os.ReadFile("testdata/releases/0db26533.json")
	if err != nil {
		t.Fatal(err)
	}
	for kind, isRefused := range map[string]bool{"unknown: timed out": true, "unknown: cut off": true, "raised ValueError": false} {
		old, err := Read(bytes.NewReader(saved))
		if err != nil {
			t.Fatal(err)
		}
		old.Total.Errors[kind] = 1
		recent := *old
		recent.Load.TimeoutS = 10
		if _, err := Compare(old, &recent); (err != nil) != isRefused || (isRefused && !strings.Contains(err.Error(), "calls timed out in A")) {
			t.Errorf("%s: got %v", kind, err)
		}
	}
}

func TestComparisonBeginsWithWhatDecidesIt(t *testing.T) {
	t.Parallel()
	r := &Report{}
	var text bytes.Buffer
	err := WriteComparison(&text, r, r, []Difference{
		{Phase: "before", Figure: "rate", A: 10, B: 10, Verdict: Same},
		{Phase: "before", Figure: "p50", A: 10, B: 20, Verdict: Worse},
		{Phase: "during", Figure: "p50", A: 10, B: 90, Verdict: Worse},
		{Phase: "during", Figure: "p99", A: 90, B: 10, Verdict: Better},
	})
	blocks := strings.Split(text.String(), "\n\n")
	if err != nil || !strings.HasPrefix(blocks[0], "B is WORSE than A in 2 of 4 figures") {
		t.Fatalf("got %v, %s", err, &text)
	}
	if rows := strings.Split(blocks[1], "\n")[1:]; len(rows) != 1 || !strings.HasPrefix(rows[0], "during  p50") {
		t.Errorf("got the deciding rows %q", rows)
	}
}

func TestComparePhaseOfOne(t *testing.T) {
	t.Parallel()
	a, b := short(1).report(), short(2).report()
	b.Phases[2].Name = "something else"
	d := compare(t, a, b)
	for _, name := range []string{"after kill:replica", "something else"} {
		if got := find(t, d, name, "rate"); got.Verdict != OnlyOne {
			t.Errorf("%s: got %+v, want %q", name, got, OnlyOne)
		}
	}
	var text bytes.Buffer
	if err := WriteComparison(&text, a, b, d); err != nil || !strings.Contains(text.String(), "only one") {
		t.Errorf("got %v, %q", err, text.String())
	}
	if AnyWorse(d) {
		t.Errorf("worse: %+v", d)
	}
}

func TestCompareClients(t *testing.T) {
	t.Parallel()
	var runs []*Report
	for seed := range uint64(4) {
		runs = append(runs, oneStage(seed+1, 1).report())
		if runs[seed].Run = ""; seed >= 2 {
			runs[seed].Load.Clients = []string{"python-threads"}
		}
	}
	for _, n := range []int{1, 2} {
		a, b := runs[:n], runs[2:2+n]
		d, err := CompareRuns(a, b)
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		if err := WriteRunsComparison(&text, a, b, d); err != nil || !strings.Contains(text.String(), "go in A, python-threads in B") {
			t.Errorf("got %v, and no clients in\n%s", err, &text)
		}
	}
	if _, err := CompareRuns(runs[:1], runs[1:]); err == nil || !strings.Contains(err.Error(), "clients") {
		t.Errorf("a side of mixed clients: got %v, want a refusal", err)
	}
}
