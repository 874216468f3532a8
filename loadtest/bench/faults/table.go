package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
)

const tableHead = `
| failed / late calls | calls/s | fault | pyro-cluster | pyro-cluster, tuned | gRPC, round robin | gRPC, tuned |
|---|--:|---|--:|--:|--:|--:|
`

// row is the result of a scenario.
type row struct {
	scenario
	rate  float64
	cells map[system]cell
}

// String returns the row in Markdown.  A cell of pyro-cluster is bold if it loses.
func (r row) String() string {
	contract := "not retried"
	if r.method.readOnly {
		contract = "read-only"
	}
	work := strings.NewReplacer("ms", " ms", "s", " s").Replace(r.method.work.String())

	plain, tuned := r.cells[grpcPlain], r.cells[grpcTuned]
	marked := func(ours cell) string {
		if ours.losesTo(plain) || ours.losesTo(tuned) {
			return "**" + ours.String() + "**"
		}
		return ours.String()
	}
	fault := strings.ReplaceAll(string(r.fault), "-", " ")
	return fmt.Sprintf("| %s, %s, %s | %s | %s | %s | %s | %s | %s |",
		r.language, work, contract, measure.Number(r.rate), fault, marked(r.cells[pyroCluster]), marked(r.cells[pyroTuned]), plain, tuned)
}

// cell has a system's tally of each round.
type cell []tally

func allCalls(t tally) int    { return t.calls }
func methodRuns(t tally) int  { return t.runs }
func failedCalls(t tally) int { return t.failed }
func lateCalls(t tally) int   { return t.late }
func harmedCalls(t tally) int { return t.failed + t.late }

func (c cell) values(of func(tally) int) []float64 {
	var values []float64
	for _, t := range c {
		values = append(values, float64(of(t)))
	}
	return values
}

// losesTo reports whether c has more failed calls than other, or more that are failed or late.
func (c cell) losesTo(other cell) bool {
	hasMore := func(of func(tally) int) bool {
		return measure.Median(c.values(of)) > measure.Median(other.values(of))
	}
	return hasMore(failedCalls) || hasMore(harmedCalls)
}

// String returns "failed / late", and the runs per call if they were counted.  A dagger marks noise in any round.
func (c cell) String() string {
	text := summary(c.values(failedCalls)) + " / " + summary(c.values(lateCalls))
	if runs := measure.Median(c.values(methodRuns)); runs > 0 {
		text += fmt.Sprintf(", %.1f runs", runs/measure.Median(c.values(allCalls)))
	}
	isNoisy := slices.ContainsFunc(c, func(t tally) bool { return t.noise > 0 })
	if isNoisy {
		text += " †"
	}
	return text
}

// summary returns the median, and the range if the rounds differ.
func summary(values []float64) string {
	median := measure.Number(measure.Median(values))
	least, most := slices.Min(values), slices.Max(values)
	if least == most {
		return median
	}
	return fmt.Sprintf("%s (%s–%s)", median, measure.Number(least), measure.Number(most))
}
