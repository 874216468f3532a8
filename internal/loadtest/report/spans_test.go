package report

import (
	"testing"
)

func judged(t *testing.T, r *Report, conditions string) []Check {
	t.Helper()
	slo, err := ParseSLO(conditions)
	if err != nil {
		t.Fatal(err)
	}
	return slo.Judge(r)
}

// Releases up to 0.7 did not record where a span ends.
func TestSpansOfStoredReports(t *testing.T) {
	t.Parallel()
	r := &Report{
		Load: Load{DurationS: 20, SettleS: 2},
		Phases: []Phase{
			{Name: "1: 5/s, before", To: 2, Counts: withFailures(1)},
			{Name: "1: 5/s, during rollout:shop", From: 2, To: 3, Counts: withFailures(10)},
			{Name: "1: 5/s, during pause:follower", From: 3, To: 10, Counts: withFailures(100)},
			{Name: "2: 9/s, during pause:follower", From: 10, To: 14, Counts: withFailures(1000)},
			{Name: "2: 9/s, after rollout:shop", From: 14, To: 20, Counts: withFailures(2)},
		},
		Stragglers: []Stragglers{{Phase: 1, Counts: withFailures(7)}, {Phase: 3, Counts: withFailures(2)}},
		Faults: []Fault{
			{Spec: "rollout:shop@2s", Round: 1, At: 2.001, TookMS: 9999, Healed: -1},
			{Spec: "pause:follower@3s+1s", Round: 1, At: 3.001, Healed: 4},
		},
	}
	for _, check := range judged(t, r, "errors[1: 5/s, during rollout]=110,errors[2: 9/s, during]=1002,errors[during pause]=100,errors[after pause]=2") {
		if !check.OK {
			t.Errorf("got %+v", check)
		}
	}
}
