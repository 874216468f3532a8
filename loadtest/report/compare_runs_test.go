package report

import (
	"math"
	"math/rand/v2"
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
		want   Verdict
	}{{3, 3, 1, Same}, {5, 1, 1, Same}, {3, 3, 2.2, Worse}, {10, 10, 0.75, Better}} {
		wrong := 0
		for range 200 {
			d, err := CompareRuns(noisyRuns(rng, test.a, 1000), noisyRuns(rng, test.b, 1000*test.factor))
			if err != nil {
				t.Fatal(err)
			}
			if find(t, d, "run", "p50").Verdict != test.want {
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
