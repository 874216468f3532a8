package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// TestBankVerdict gives a Python caller a bank with scripted replies, and evaluates what it reports.
func TestBankVerdict(t *testing.T) {
	t.Parallel()
	const script = `
import dataclasses, json, sys
from unittest.mock import Mock
from callers import Caller
from pyro_cluster import NotExecuted, OutcomeUnknown
replies = eval(sys.argv[1])
caller = Caller(Mock(deposit=Mock(side_effect=replies)), "joe")
print(json.dumps([dataclasses.asdict(caller.audit()) for reply in replies if isinstance(reply, int)]))`
	for _, tt := range []struct {
		replies       string
		planned, ok   bool
		lost, doubled int
	}{
		{"[1, 2, 3]", true, true, 0, 0},
		{"[1, 2, 1, 2]", false, false, 2, 0},
		{"[1, 3, 4]", false, false, 0, 1},
		{"[1, OutcomeUnknown('x'), 3]", false, true, 0, 0},
		{"[1, OutcomeUnknown('x'), 2]", true, false, 0, 0},
		{"[1, OutcomeUnknown('x'), 3, 5]", false, false, 0, 1},
		{"[1, NotExecuted('x'), 3]", false, false, 0, 1},
	} {
		cmd := exec.CommandContext(t.Context(), e2e.Python(t), "-B", "-c", script, tt.replies)
		cmd.Env = append(os.Environ(), "PYTHONPATH=bank:../../../python")
		out, err := cmd.CombinedOutput()
		var audits []tally
		if err != nil || json.Unmarshal(out, &audits) != nil {
			t.Fatalf("%s: %v\n%s", tt.replies, err, out)
		}
		r := bankRow{Planned: tt.planned}
		for _, audit := range audits {
			r.add(audit)
		}
		res := result{BankSteps: []bankRow{r}}
		if res.evaluate(nil); res.OK != tt.ok || r.Lost != tt.lost || r.Doubled != tt.doubled {
			t.Errorf("got %+v, ok %v, want %+v", r.tally, res.OK, tt)
		}
	}
}
