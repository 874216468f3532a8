package measure

import (
	"fmt"
	"io"
	"math"
	"slices"
	"text/tabwriter"

	"github.com/pyro-cluster/pyro-cluster/internal/text/numtext"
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

// Print writes each cell's median, its range, and its ratio to the peer's median.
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
		peer := Median(t.results[cell{row, t.Peer}])
		for _, system := range t.systems {
			figure, ratio := "-", "-"
			if values := t.results[cell{row, system}]; len(values) > 0 {
				figure = fmt.Sprintf("%s (%s-%s)", Number(Median(values)), Number(slices.Min(values)), Number(slices.Max(values)))
				if peer > 0 {
					ratio = Number(Median(values) / peer)
				}
			}
			fmt.Fprint(w, "\t", figure)
			if system != t.Peer {
				fmt.Fprint(w, "\t", ratio)
			}
		}
	}
	fmt.Fprintln(w)
	return w.Flush()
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
		return numtext.Grouped(fmt.Sprint(int64(math.Round(x))))
	case x >= 10:
		return fmt.Sprintf("%.1f", x)
	default:
		return fmt.Sprintf("%.2f", x)
	}
}
