package main

import "testing"

func TestRow(t *testing.T) {
	const start = "| Go, 5 ms, read-only | 100 | slow | **0 / 999** | "
	for _, test := range []struct {
		name        string
		ours, tuned cell
		want        string
	}{
		{"a tie", cell{{late: 2}}, cell{{late: 2}}, "0 / 2 | 333 / 0 | 0 / 2 |"},
		{"more failed", cell{{failed: 1}}, cell{{late: 9}}, "**1 / 0** | 333 / 0 | 0 / 9 |"},
		{"more failed or late", cell{{late: 9}}, cell{{failed: 1}}, "**0 / 9** | 333 / 0 | 1 / 0 |"},
		{"late in place of failed", cell{{late: 5}}, cell{{failed: 5}}, "0 / 5 | 333 / 0 | 5 / 0 |"},
		{"worse than round robin", cell{{failed: 400}}, cell{{failed: 500}}, "**400 / 0** | 333 / 0 | 500 / 0 |"},
		{"runs were counted", cell{{calls: 100, runs: 140}}, cell{{calls: 100, runs: 500}}, "0 / 0, 1.4 runs | 333 / 0 | 0 / 0, 5.0 runs |"},
		{"one bad round", cell{{}, {failed: 7, noise: 1}, {}}, cell{{}}, "0 (0–7) / 0 † | 333 / 0 | 0 / 0 |"},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := row{
				scenario: scenario{golang, light, shortRead, slow},
				rate:     lightRate,
				cells:    map[system]cell{pyroCluster: {{late: 999}}, pyroTuned: test.ours, grpcPlain: {{failed: 333}}, grpcTuned: test.tuned},
			}
			if got := r.String(); got != start+test.want {
				t.Errorf("got  %s\nwant %s", got, start+test.want)
			}
		})
	}
}
