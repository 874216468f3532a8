package report

import (
	"errors"
	"fmt"
	"io"
	"strings"
)

// WriteComparison writes the result of Compare as a table with a conclusion.
func WriteComparison(w io.Writer, a, b *Report, d []Difference) error {
	if a == nil || b == nil {
		return errors.New("report: write a comparison: a report is missing")
	}
	return WriteRunsComparison(w, []*Report{a}, []*Report{b}, d)
}

// WriteRunsComparison is [WriteComparison] for the result of [CompareRuns].
func WriteRunsComparison(w io.Writer, a, b []*Report, d []Difference) error {
	var text strings.Builder
	for side, runs := range [][]*Report{a, b} {
		for _, r := range runs {
			writeWrapped(&text, fmt.Sprintf("%c  ", 'A'+side), plain(fmt.Sprintf("%s, started %s, pyro-cluster %s, %s",
				r.title(), r.Started.Format("2006-01-02 15:04:05 MST"), r.Environment.Version, r.Environment.CPU)))
			for _, problem := range r.Problems {
				writeLines(&text, "   problem: ", problem)
			}
		}
	}
	if len(a) > 0 && len(b) > 0 && a[0].Load.clients() != b[0].Load.clients() {
		writeWrapped(&text, "", plain(fmt.Sprintf("clients: %s in A, %s in B", a[0].Load.clients(), b[0].Load.clients())))
	}
	text.WriteByte('\n')
	t := table{left: 2}
	t.add("phase", "figure", "A", "spread", "B", "spread", "change", "verdict")
	numbers := make(map[Verdict]int)
	var reasons []string
	notJudged := make(map[string][]string) // figures by reason
	for _, v := range d {
		numbers[v.Verdict]++
		phase := v.Phase
		if phase == "" {
			phase = "(whole run)"
		}
		if v.Reason != "" {
			if len(notJudged[v.Reason]) == 0 {
				reasons = append(reasons, v.Reason)
			}
			notJudged[v.Reason] = append(notJudged[v.Reason], plain(phase)+" "+v.Figure)
		}
		t.add(plain(phase), v.Figure, v.format(v.A), v.format(v.SpreadA), v.format(v.B), v.format(v.SpreadB), v.change(), v.word())
	}
	t.write(&text, "")
	text.WriteByte('\n')
	for _, reason := range reasons {
		writeWrapped(&text, "", fmt.Sprintf("%s, as %s: %s.", NotKnown, reason, strings.Join(notJudged[reason], ", ")))
	}
	if numbers[Inconclusive] > 0 {
		writeWrapped(&text, "", "inconclusive: the figure varies too much, or too few calls decide it. Make more runs, or longer ones.")
	}
	writeWrapped(&text, "", summary(numbers))
	_, err := io.WriteString(w, text.String())
	return err
}

// word returns the verdict for display, with "worse" in capitals.
func (d Difference) word() string {
	if d.Verdict == Worse {
		return "WORSE"
	}
	return string(d.Verdict)
}

func (d Difference) format(v float64) string {
	switch d.Figure {
	case "rate":
		return formatRate(v) + "/s"
	case "errors":
		return formatShare(v)
	case "gap", figureRecovery:
		return formatMillis(v)
	case "p50", "p99", "delivery-p50", "delivery-p99":
		return formatMicros(v)
	}
	return formatNumber(v)
}

func (d Difference) change() string {
	if d.A == 0 || d.Verdict == OnlyOne {
		return "-"
	}
	return fmt.Sprintf("%+.1f%%", (d.B-d.A)/d.A*100)
}

func summary(numbers map[Verdict]int) string {
	text := "B is not worse than A"
	undecided := numbers[Inconclusive] + numbers[NotKnown] + numbers[OnlyOne]
	switch {
	case numbers[Worse] > 0:
		text = fmt.Sprintf("B is WORSE than A in %d of %d figures", numbers[Worse], total(numbers))
	case numbers[Same]+numbers[Better]+numbers[Inconclusive] == 0:
		text = "nothing could be compared"
	case undecided > 0:
		text = fmt.Sprintf("CANNOT TELL whether B is worse than A in %d of %d figures", undecided, total(numbers))
	}
	var parts []string
	for _, v := range []Verdict{Better, Same, Inconclusive, NotKnown, OnlyOne} {
		if n := numbers[v]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, v))
		}
	}
	if len(parts) > 0 {
		text += ": " + strings.Join(parts, ", ")
	}
	return text
}

func total(numbers map[Verdict]int) int {
	n := 0
	for _, v := range numbers {
		n += v
	}
	return n
}
