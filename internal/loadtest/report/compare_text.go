package report

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// WriteComparison writes the result of Compare: the verdict, the figures that decide it, and then all figures.
func WriteComparison(w io.Writer, a, b *Report, d []Difference) error {
	if a == nil || b == nil {
		return errors.New("report: write a comparison: a report is missing")
	}
	return WriteRunsComparison(w, []*Report{a}, []*Report{b}, d)
}

// WriteRunsComparison is [WriteComparison] for the result of [CompareRuns].
func WriteRunsComparison(w io.Writer, a, b []*Report, d []Difference) error {
	var text strings.Builder
	writeWrapped(&text, "", summary(d))
	if deciding := Deciding(d); len(deciding) > 0 {
		writeDifferences(&text, deciding)
	}
	if AnyWorse(d) && len(a) == 1 && len(b) == 1 {
		text.WriteByte('\n')
		writeWrapped(&text, "", "One run of each side also compares how busy the machine was. To rule that out, make three of each in alternation.")
	}
	text.WriteByte('\n')
	writeSides(&text, a, b)
	writeDifferences(&text, d)
	writeWhyUndecided(&text, d)
	_, err := io.WriteString(w, text.String())
	return err
}

// Deciding returns the few differences that decide a comparison.  These are the worse ones, or else the
// undecided ones, or else the better ones.  Of those with the same figure, it keeps the one that differs most.
func Deciding(all []Difference) []Difference {
	for _, decides := range []func(Verdict) bool{
		func(v Verdict) bool { return v == Worse },
		func(v Verdict) bool { return !v.Decided() },
		func(v Verdict) bool { return v == Better },
	} {
		var deciding []Difference
		for _, d := range all {
			switch i := slices.IndexFunc(deciding, func(o Difference) bool { return o.Figure == d.Figure }); {
			case !decides(d.Verdict):
			case i < 0:
				deciding = append(deciding, d)
			case d.differsMoreThan(deciding[i]):
				deciding[i] = d
			}
		}
		if len(deciding) > 0 {
			return deciding
		}
	}
	return nil
}

// differsMoreThan compares two differences of one figure by their ratios, and then by their sizes.
func (d Difference) differsMoreThan(other Difference) bool {
	ratio := func(d Difference) float64 { return max(d.A, d.B) / min(d.A, d.B) } // NaN, the lowest, if both are 0
	return cmp.Or(cmp.Compare(ratio(d), ratio(other)), cmp.Compare(math.Abs(d.B-d.A), math.Abs(other.B-other.A))) > 0
}

func writeSides(text *strings.Builder, a, b []*Report) {
	for side, runs := range [][]*Report{a, b} {
		for _, r := range runs {
			writeWrapped(text, fmt.Sprintf("%c  ", 'A'+side), plain(fmt.Sprintf("%s, started %s, pyro-cluster %s, %s",
				r.title(), r.Started.Format("2006-01-02 15:04:05 MST"), r.Environment.Version, r.Environment.CPU)))
			for _, problem := range r.Problems {
				writeLines(text, "   problem: ", problem)
			}
		}
	}
	if len(a) > 0 && len(b) > 0 && a[0].Load.clients() != b[0].Load.clients() {
		writeWrapped(text, "", plain(fmt.Sprintf("clients: %s in A, %s in B", a[0].Load.clients(), b[0].Load.clients())))
	}
}

func writeDifferences(text *strings.Builder, all []Difference) {
	t := table{left: 2}
	t.add("phase", "figure", "A", "spread", "B", "spread", "change", "verdict")
	for _, d := range all {
		t.add(d.phaseCell(), d.Figure, d.format(d.A), d.format(d.SpreadA), d.format(d.B), d.format(d.SpreadB), d.change(), d.word())
	}
	text.WriteByte('\n')
	t.write(text, "")
}

func writeWhyUndecided(text *strings.Builder, all []Difference) {
	var reasons, lines []string
	notJudged := make(map[string][]string) // figures by reason
	for _, d := range all {
		if d.Reason == "" {
			continue
		}
		if len(notJudged[d.Reason]) == 0 {
			reasons = append(reasons, d.Reason)
		}
		notJudged[d.Reason] = append(notJudged[d.Reason], d.phaseCell()+" "+d.Figure)
	}
	for _, reason := range reasons {
		lines = append(lines, fmt.Sprintf("%s, as %s: %s.", NotKnown, reason, strings.Join(notJudged[reason], ", ")))
	}
	if slices.ContainsFunc(all, func(d Difference) bool { return d.Verdict == Inconclusive }) {
		lines = append(lines, "inconclusive: the figure varies too much, or too few calls decide it. Make more runs, or longer ones.")
	}
	if len(lines) > 0 {
		text.WriteByte('\n')
	}
	for _, line := range lines {
		writeWrapped(text, "", line)
	}
}

func (d Difference) phaseCell() string { return plain(cmp.Or(d.Phase, "(whole run)")) }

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

// summary returns the verdict of a comparison.
func summary(all []Difference) string {
	numbers := make(map[Verdict]int)
	for _, d := range all {
		numbers[d.Verdict]++
	}
	text := "B is not worse than A"
	undecided := numbers[Inconclusive] + numbers[NotKnown] + numbers[OnlyOne]
	switch {
	case numbers[Worse] > 0:
		text = fmt.Sprintf("B is WORSE than A in %d of %d figures", numbers[Worse], len(all))
	case numbers[Same]+numbers[Better]+numbers[Inconclusive] == 0:
		text = "nothing could be compared"
	case undecided > 0:
		text = fmt.Sprintf("CANNOT TELL whether B is worse than A in %d of %d figures", undecided, len(all))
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
