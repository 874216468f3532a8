package report

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// noisyRuns returns runs whose p50 varies by 10 % from one to the next.
func noisyRuns(rng *rand.Rand, n int, p50 float64) (runs []*Report) {
	for range n {
		counts := Counts{Good: 1000, Latency: Latency{P50: p50 * math.Exp(0.1*rng.NormFloat64())}}
		runs = append(runs, &Report{Schema: Schema, Phases: []Phase{{Name: "run", Counts: counts}}, Ledger: &Ledger{Complete: true}})
	}
	return runs
}

func TestCompareRunsErrorRates(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	for _, test := range []struct {
		a, b   int
		factor float64
		want   Verdict // empty: neither better nor worse
	}{{3, 3, 1, ""}, {5, 1, 1, ""}, {50, 50, 1, Same}, {3, 3, 2.2, Worse}, {10, 10, 0.75, Better}} {
		wrong := 0
		for range 200 {
			d, err := CompareRuns(noisyRuns(rng, test.a, 1000), noisyRuns(rng, test.b, 1000*test.factor))
			if err != nil {
				t.Fatal(err)
			}
			if got := find(t, d, "run", "p50").Verdict; test.want != "" && got != test.want || test.want == "" && (got == Better || got == Worse) {
				wrong++
			}
		}
		if wrong > 6 {
			t.Errorf("%+v: %d of 200 verdicts are wrong, want about 1 %%", test, wrong)
		}
	}
}

func TestCompareRunsChecksEachRun(t *testing.T) {
	t.Parallel()
	runs := noisyRuns(rand.New(rand.NewPCG(1, 1)), 6, 1000)
	a, b := runs[:3], runs[3:]
	b[1].Ledger.Lost = 1
	if d, err := CompareRuns(a, b); err != nil || find(t, d, "", "lost").Verdict != Worse {
		t.Errorf("one lost call: got %+v, %v", d, err)
	}
	b[2].Load.Callers++
	if _, err := CompareRuns(a, b); err == nil || !strings.Contains(err.Error(), "run 3 of B") {
		t.Errorf("another load: got %v", err)
	}
	a[0].Run, a[1].Run = "1", "1"
	if _, err := CompareRuns(a, b); err == nil || !strings.Contains(err.Error(), "given twice") {
		t.Errorf("the same run: got %v", err)
	}
}

// The variance of an erratic regression must not acquit it.
func TestCompareRunsErratic(t *testing.T) {
	t.Parallel()
	runs := func(figure string, values [3]float64) (all []*Report) {
		for _, v := range values {
			c := Counts{Good: 200, Latency: Latency{P50: v * 1e3}}
			if figure == "errors" {
				c = Counts{Good: 200 - int64(v), Errors: map[string]int64{"x": int64(v)}}
			}
			all = append(all, &Report{Schema: Schema, Phases: []Phase{{Name: "run", Counts: c}}})
		}
		return all
	}
	for _, test := range []struct {
		figure  string
		a, b    [3]float64
		want    Verdict
		summary string
	}{
		{"errors", [3]float64{0, 0, 0}, [3]float64{66, 0, 100}, Worse, "B is WORSE"},
		{"errors", [3]float64{0, 0, 0}, [3]float64{0, 0, 100}, Worse, "B is WORSE"},
		{"errors", [3]float64{0, 0, 0}, [3]float64{0, 2, 0}, Inconclusive, "CANNOT TELL"},
		{"errors", [3]float64{0, 0, 0}, [3]float64{0, 0, 0}, Same, "B is not worse"},
		{"p50", [3]float64{20, 21, 20}, [3]float64{60, 250, 500}, Worse, "B is WORSE"},
		{"p50", [3]float64{20, 21, 20}, [3]float64{20, 250, 500}, Inconclusive, "CANNOT TELL"},
		{"p50", [3]float64{20, 21, 20}, [3]float64{20, 20, 500}, Inconclusive, "CANNOT TELL"},
		{"p50", [3]float64{20, 21, 20}, [3]float64{21, 20, 20.5}, Same, "B is not worse"},
	} {
		a, b := runs(test.figure, test.a), runs(test.figure, test.b)
		d, err := CompareRuns(a, b)
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		err = WriteRunsComparison(&text, a, b, d)
		if got := find(t, d, "run", test.figure).Verdict; err != nil || got != test.want || !strings.Contains(text.String(), test.summary) {
			t.Errorf("%+v: got %q, %v, and\n%s", test, got, err, &text)
		}
	}
}

func TestCompareNeedsWholeRuns(t *testing.T) {
	t.Parallel()
	stored := func(problem string) *Report {
		r := oneStage(1, 1).report()
		r.Generator.Kept, r.OK, r.Problems = true, problem == "", []string{problem}
		read, err := Read(bytes.NewReader(written(t, r)))
		if err != nil {
			t.Fatal(err)
		}
		return read
	}
	whole, crashed := stored(""), stored("generator 2: cut short after 4s: shop1 exited\nTraceback")
	withFault, withSliver, withEmptySliver := stored(""), stored(""), stored("")
	withFault.Faults = []Fault{{Spec: "rollback:shop@8s", At: 8}}
	withSliver.Phases = append(withSliver.Phases, Phase{Name: "during pause:a", To: 0.001, Rate: 1000, Good: 1})
	withEmptySliver.Phases = append(withEmptySliver.Phases, Phase{Name: "during pause:a", To: 0.001})
	for name, tt := range map[string]struct {
		a, b             []*Report
		isWorse, hasSame bool
	}{
		"both whole":     {[]*Report{whole}, []*Report{whole}, false, true},
		"B crashed":      {[]*Report{whole}, []*Report{crashed}, true, false},
		"one of B":       {[]*Report{whole, whole}, []*Report{whole, crashed}, true, false},
		"before a fault": {[]*Report{withFault}, []*Report{crashed}, true, false},
		"a sliver":       {[]*Report{withSliver}, []*Report{withEmptySliver}, false, true},
		"A crashed":      {[]*Report{crashed}, []*Report{whole}, false, false},
		"B failed later": {[]*Report{whole}, []*Report{stored("shop1 exited")}, true, true},
	} {
		found, err := CompareRuns(tt.a, tt.b)
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		if err := WriteRunsComparison(&text, tt.a, tt.b, found); err != nil {
			t.Fatal(err)
		}
		hasSame := slices.ContainsFunc(found, func(d Difference) bool { return d.Verdict == Same })
		hidesCause := tt.isWorse && !strings.Contains(text.String(), "shop1 exited\n")
		if AnyWorse(found) != tt.isWorse || hasSame != tt.hasSame || hidesCause {
			t.Errorf("%s:\n%s", name, &text)
		}
	}
}
