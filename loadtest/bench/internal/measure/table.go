package measure

import (
	"fmt"
	"io"
	"math"
	"slices"
	"text/tabwriter"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// Table collects the results of several rounds.  Rows and systems keep the order of their first result.
type Table struct {
	Title    string
	Peer     string    // the system that the others are divided by
	Progress io.Writer // gets a line for each result

	rows, systems []string
	results       map[cell][]float64
}

type cell struct{ row, system string }

// Add records the result of one round.
func (t *Table) Add(row, system string, value float64) {
	if t.results == nil {
		t.results = map[cell][]float64{}
	}
	if !slices.Contains(t.rows, row) {
		t.rows = append(t.rows, row)
	}
	if !slices.Contains(t.systems, system) {
		t.systems = append(t.systems, system)
	}
	c := cell{row, system}
	t.results[c] = append(t.results[c], value)
	fmt.Fprintf(t.Progress, "%s: %s: %s\n", system, row, Number(value))
}

// Print writes each cell's median, its range, and its [Ratio] to the peer.
func (t *Table) Print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "\n%s\nmedian (min-max)", t.Title)
	for _, system := range t.systems {
		fmt.Fprint(w, "\t", system)
		if system != t.Peer {
			fmt.Fprint(w, "\t× ", t.Peer)
		}
	}
	for _, row := range t.rows {
		fmt.Fprint(w, "\n", row)
		for _, system := range t.systems {
			values := t.results[cell{row, system}]
			fmt.Fprint(w, "\t", summary(values))
			if system != t.Peer {
				fmt.Fprint(w, "\t", Ratio(values, t.results[cell{row, t.Peer}]))
			}
		}
	}
	fmt.Fprintln(w)
	return w.Flush()
}

// Ratio divides the results of two systems round by round, since the machine's speed changes less
// within a round.  It returns the median and the range, or "-" if one of them lacks a round.
func Ratio(ours, theirs []float64) string {
	if len(ours) != len(theirs) || slices.Contains(theirs, 0) {
		return "-"
	}
	ratios := make([]float64, len(ours))
	for round := range ratios {
		ratios[round] = ours[round] / theirs[round]
	}
	return summary(ratios)
}

// summary returns the median and the range, or "-" if there are no values.
func summary(values []float64) string {
	if len(values) == 0 {
		return "-"
	}
	return fmt.Sprintf("%s (%s-%s)", Number(Median(values)), Number(slices.Min(values)), Number(slices.Max(values)))
}

// Median returns the median, or NaN if there are no values.
func Median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	if len(sorted)%2 == 0 {
		return (sorted[middle-1] + sorted[middle]) / 2
	}
	return sorted[middle]
}

// Number formats x with at least three digits, unless it is whole.
func Number(x float64) string {
	switch {
	case x == math.Trunc(x) || x >= 100:
		return display.Grouped(fmt.Sprint(int64(math.Round(x))))
	case x >= 10:
		return fmt.Sprintf("%.1f", x)
	default:
		return fmt.Sprintf("%.2f", x)
	}
}
