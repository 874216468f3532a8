package main

import (
	"cmp"
	"fmt"
)

// tally is what Python callers saw, as bank/callers.py reports it.
type tally struct {
	Acknowledged int     `json:"acknowledged"`
	Failed       int     `json:"failed"`
	Lost         int     `json:"lost"`
	Doubled      int     `json:"doubled"`
	LongestMS    float64 `json:"longest_call_ms"`
	Error        string  `json:"error,omitempty"` // the error of one failed deposit
}

func (t *tally) add(o tally) {
	t.Acknowledged += o.Acknowledged
	t.Failed += o.Failed
	t.Lost += o.Lost
	t.Doubled += o.Doubled
	t.LongestMS = max(t.LongestMS, o.LongestMS)
	t.Error = cmp.Or(t.Error, o.Error)
}

// bankRow is the result of one step with the banks.
type bankRow struct {
	Step    string  `json:"step"`
	Planned bool    `json:"planned"` // no call may fail
	Note    string  `json:"note,omitempty"`
	Seconds float64 `json:"seconds"`
	tally
}

// missed lists the targets that the step missed.
func (r bankRow) missed() (texts []string) {
	if r.Planned && r.Failed > 0 {
		texts = append(texts, fmt.Sprintf("%s: %d failed deposits (%s), want none", r.Step, r.Failed, r.Error))
	}
	if r.Lost+r.Doubled > 0 {
		texts = append(texts, fmt.Sprintf("%s: %d deposits lost and %d doubled, want none", r.Step, r.Lost, r.Doubled))
	}
	return texts
}

func bankCells(rows []bankRow) [][]string {
	cells := [][]string{{"step", "time", "deposits", "failed", "longest call", "lost", "doubled"}}
	for _, r := range rows {
		if r.Note != "" {
			r.Step += " (" + r.Note + ")"
		}
		cells = append(cells, []string{r.Step, fmt.Sprintf("%.1f s", r.Seconds),
			fmt.Sprint(r.Acknowledged), fmt.Sprint(r.Failed), millis(r.LongestMS), fmt.Sprint(r.Lost), fmt.Sprint(r.Doubled)})
	}
	return cells
}
