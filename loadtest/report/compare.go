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

// Verdict is the result of comparing B's value with A's.
type Verdict string

// The verdicts of a comparison.
const (
	Same     Verdict = "same"       // they are known to be close
	Better   Verdict = "better"     // B is better
	Worse    Verdict = "worse"      // B is worse
	OnlyOne  Verdict = "only one"   // the other run has no such phase
	NotKnown Verdict = "not judged" // for the reason that is given
	// Inconclusive means that the runs vary too much to show either a difference or its absence.
	Inconclusive Verdict = "inconclusive"
)

// Decided reports whether the verdict is same, better or worse.
func (v Verdict) Decided() bool { return v == Same || v == Better || v == Worse }

// Difference is one figure of two runs.
type Difference struct {
	Phase   string  `json:"phase"`    // empty for what is counted over the whole run
	Figure  string  `json:"figure"`   // "rate", "p50", "p99", "errors", "gap", "twice", "lost", "phantom", "recovery", "delivery-p50", "delivery-p99"
	A       float64 `json:"a"`        // calls a second; microseconds; a share of calls; milliseconds (gap, recovery); calls
	B       float64 `json:"b"`        // likewise
	SpreadA float64 `json:"spread_a"` // of A, in the same unit; 0 where there is none
	SpreadB float64 `json:"spread_b"`
	Verdict Verdict `json:"verdict"`
	Reason  string  `json:"reason,omitempty"` // why it is not judged
}

// The rules of Compare.
const (
	minIntervals = 5     // in a phase, to know a spread
	minChange    = 0.02  // of a median
	errorSigmas  = 3     // standard deviations
	errorCalls   = 3     // calls
	errorFactor  = 1.5   // between the shares
	errorMargin  = 0.001 // difference of the shares that is always close
	errorPoints  = 0.05  // difference of the shares that is never close
	gapFactor    = 2
	gapMillis    = 100
)

// margin returns the factor within which two values of a figure are close.  It is wider for the
// figures that few calls decide.
func margin(figure string) float64 {
	switch figure {
	case "rate", "p50", "delivery-p50":
		return 1.1
	case "gap":
		return gapFactor
	}
	return 1.25
}

// Compare compares two runs phase by phase, phases being matched by name (those of the same name in
// their order).  Runs that were not asked for the same are an error that says what differs: the
// kind of target, the load with its length and works, the contract, the serializer, the faults.
// Seed, clients, machine and versions may differ; mind that figures of two machines compare the
// machines, too.
//
// It is a question of what two single runs can tell, so a difference has to be larger than what
// each run does on its own:
//
//   - rate, p50 and p99 are those of the phase.  Their spread is the distance between the quartiles
//     of the phase's intervals, without those that a phase cut to less than half, and for quantiles
//     without those in which no call succeeded.  B differs if the medians of the intervals are
//     further apart than the larger spread, and both they and the phases by more than 2 %.  Otherwise
//     it is the same if the phases are within 10 % (p99: 25 %), and else inconclusive.  With fewer
//     than 5 such intervals on a side it is not judged.
//   - errors is the share of failed calls.  B differs if the shares are more than 3 standard
//     deviations apart (of the difference of two shares, were they the same, every call failing by
//     itself), by more than a factor of 1.5 or 5 percentage points, and if the side with more has at
//     least 3 failed calls.  The tolerance is there because calls do not fail by themselves: a fault
//     fails all that are under way.  B is the same if the difference plus 2 standard deviations is
//     within that tolerance or 0.1 percentage points, and else inconclusive.
//   - gap is one value, an extreme one: it differs by more than a factor of 2 and by more than 100
//     ms, or not at all.
//   - twice, lost and phantom are over the whole run and have no tolerance: one more is worse.
//     They are not judged if a side has no ledger, or one that could not be read to its end.
//
// A phase in which no call ended on one side is worse there.
func Compare(a, b *Report) ([]Difference, error) {
	if err := sameKind(a, b, "A", "B"); err != nil {
		return nil, fmt.Errorf("report: compare: %w", err)
	}
	var found []Difference
	taken := make([]bool, len(b.Phases))
	for i, p := range a.Phases {
		j := -1
		for k := range b.Phases {
			if !taken[k] && b.Phases[k].Name == p.Name {
				j = k
				break
			}
		}
		if j < 0 {
			found = append(found, Difference{Phase: p.Name, Figure: "rate", A: p.Rate, Verdict: OnlyOne})
			continue
		}
		taken[j] = true
		found = append(found, comparePhases(a, i, b, j)...)
	}
	for j, p := range b.Phases {
		if !taken[j] {
			found = append(found, Difference{Phase: p.Name, Figure: "rate", B: p.Rate, Verdict: OnlyOne})
		}
	}
	return append(found, compareLedgers(a.Ledger, b.Ledger)...), nil
}

// sameKind reports what two runs were asked differently.
func sameKind(a, b *Report, nameA, nameB string) error {
	for _, r := range []*Report{a, b} {
		if r.Schema != Schema {
			return fmt.Errorf("schema is %q, want %q", r.Schema, Schema)
		}
	}
	for _, c := range []struct {
		what string
		a, b any
	}{
		{"kind of target", a.Target.Kind, b.Target.Kind},
		{"proxy in front of the target", a.Target.Proxied, b.Target.Proxied},
		{"load", a.Load.essence(), b.Load.essence()},
		{"faults", faultSpecs(a), faultSpecs(b)},
	} {
		if c.a != c.b {
			return fmt.Errorf("the runs are not of the same kind: %s is %q in %s, %q in %s: compare runs of the same command",
				c.what, fmt.Sprint(c.a), nameA, fmt.Sprint(c.b), nameB)
		}
	}
	return nil
}

// essence is what makes a load the same.
func (l Load) essence() string {
	l.WarmupS, l.Clients = 0, nil
	return l.describe() + "; " + seconds(l.DurationS)
}

// clients names the libraries that made the calls.
func (l Load) clients() string { return cmp.Or(strings.Join(l.Clients, ","), "go") }

func faultSpecs(r *Report) string {
	var specs []string
	for _, f := range r.Faults {
		if !slices.Contains(specs, f.Spec) {
			specs = append(specs, f.Spec)
		}
	}
	slices.Sort(specs)
	return strings.Join(specs, " ")
}

func comparePhases(a *Report, i int, b *Report, j int) []Difference {
	pa, pb := a.Phases[i], b.Phases[j]
	found := []Difference{
		compareIntervals("rate", pa.Rate, pb.Rate, a.values(i, func(v Interval) (float64, bool) { return v.Rate, true }),
			b.values(j, func(v Interval) (float64, bool) { return v.Rate, true }), true),
	}
	if (pa.ended() == 0) != (pb.ended() == 0) {
		// Nothing ended on one side: that is a difference, however few intervals there are, and
		// there is nothing else to compare.
		found[0] = Difference{Figure: "rate", A: pa.Rate, B: pb.Rate, Verdict: verdict(pa.Rate, pb.Rate, true)}
	} else {
		for _, q := range []struct {
			name string
			of   func(Latency) float64
		}{{"p50", func(l Latency) float64 { return l.P50 }}, {"p99", func(l Latency) float64 { return l.P99 }}} {
			value := func(v Interval) (float64, bool) { return q.of(v.Latency), v.Latency.Count > 0 }
			found = append(found, compareIntervals(q.name, q.of(pa.Latency), q.of(pb.Latency), a.values(i, value), b.values(j, value), false))
		}
		found = append(found, compareErrors(pa.Counts, pb.Counts), compareGaps(pa.Counts, pb.Counts))
	}
	for k := range found {
		found[k].Phase = pa.Name
	}
	return found
}

// values are those of the intervals of a phase, but for those that are too short to tell and those
// that have none.
func (r *Report) values(phase int, value func(Interval) (float64, bool)) []float64 {
	usual := r.usualInterval()
	var found []float64
	for _, v := range r.Intervals {
		if v.Phase != phase || v.To-v.From < usual/2 {
			continue
		}
		if f, ok := value(v); ok {
			found = append(found, f)
		}
	}
	slices.Sort(found)
	return found
}

// compareIntervals takes the values of the two phases, and the sorted ones of their intervals.
func compareIntervals(figure string, phaseA, phaseB float64, a, b []float64, higherIsBetter bool) Difference {
	d := Difference{Figure: figure, A: phaseA, B: phaseB, Verdict: NotKnown}
	d.SpreadA = quantile(a, 0.75) - quantile(a, 0.25)
	d.SpreadB = quantile(b, 0.75) - quantile(b, 0.25)
	for _, side := range []struct {
		name string
		n    int
	}{{"A", len(a)}, {"B", len(b)}} {
		if side.n < minIntervals {
			d.Reason = fmt.Sprintf("%s has %d of at least %d intervals", side.name, side.n, minIntervals)
			return d
		}
	}
	change, shift := d.B-d.A, quantile(b, 0.5)-quantile(a, 0.5)
	switch {
	case math.Abs(shift) > max(d.SpreadA, d.SpreadB) && min(math.Abs(shift), math.Abs(change)) > minChange*d.A && shift*change > 0:
		d.Verdict = verdict(d.A, d.B, higherIsBetter)
	case max(d.A, d.B) <= margin(figure)*min(d.A, d.B):
		d.Verdict = Same
	default:
		d.Verdict = Inconclusive
	}
	return d
}

// quantile interpolates between sorted values; 0 if there are none.
func quantile(sorted []float64, q float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	at := q * float64(len(sorted)-1)
	low := int(at)
	high := min(low+1, len(sorted)-1)
	return sorted[low] + (sorted[high]-sorted[low])*(at-float64(low))
}

func verdict(a, b float64, higherIsBetter bool) Verdict {
	switch {
	case a == b:
		return Same
	case (b > a) == higherIsBetter:
		return Better
	}
	return Worse
}

func compareErrors(a, b Counts) Difference {
	d := Difference{Figure: "errors", Verdict: Same}
	na, nb := float64(a.ended()), float64(b.ended())
	if na == 0 || nb == 0 {
		d.Verdict, d.Reason = NotKnown, "no call has ended in "+sideWithout(na > 0, nb > 0)
		return d
	}
	fa, fb := float64(a.Failed()), float64(b.Failed())
	d.A, d.B = fa/na, fb/nb
	d.SpreadA, d.SpreadB = math.Sqrt(d.A*(1-d.A)/na), math.Sqrt(d.B*(1-d.B)/nb)
	all := (fa + fb) / (na + nb)
	sigma := math.Sqrt(all * (1 - all) * (1/na + 1/nb))
	more := fa
	if d.B > d.A {
		more = fb
	}
	switch apart, tolerance := math.Abs(d.A-d.B), min((errorFactor-1)*min(d.A, d.B), errorPoints); {
	case apart > errorSigmas*sigma && apart > tolerance && more >= errorCalls:
		d.Verdict = verdict(d.A, d.B, false)
	case apart+2*sigma > max(tolerance, errorMargin):
		d.Verdict = Inconclusive
	}
	return d
}

func compareGaps(a, b Counts) Difference {
	d := Difference{Figure: "gap", A: a.GapMS, B: b.GapMS, Verdict: Same}
	if (a.Good == 0) != (b.Good == 0) {
		d.Verdict, d.Reason = NotKnown, "there is no successful call in "+sideWithout(a.Good > 0, b.Good > 0)
	} else if max(d.A, d.B) > gapFactor*min(d.A, d.B) && math.Abs(d.A-d.B) > gapMillis {
		d.Verdict = verdict(d.A, d.B, false)
	}
	return d
}

func compareLedgers(a, b *Ledger) []Difference {
	if a == nil && b == nil {
		return nil
	}
	var found []Difference
	for _, f := range figures {
		if f.ledger == nil {
			continue
		}
		d := Difference{Figure: f.name, Verdict: NotKnown}
		if a != nil {
			d.A = float64(f.ledger(a))
		}
		if b != nil {
			d.B = float64(f.ledger(b))
		}
		switch {
		case a == nil || b == nil:
			d.Reason = "there is no ledger in " + sideWithout(a != nil, b != nil)
		case !a.Complete || !b.Complete:
			d.Reason = "the ledger was not read to its end in " + sideWithout(a.Complete, b.Complete)
		default:
			d.Verdict = verdict(d.A, d.B, false)
		}
		found = append(found, d)
	}
	return found
}

// sideWithout names the runs that do not have something.
func sideWithout(a, b bool) string {
	switch {
	case a:
		return "B"
	case b:
		return "A"
	}
	return "A and B"
}

// AnyWorse reports whether B is worse in something.
func AnyWorse(d []Difference) bool {
	return slices.ContainsFunc(d, func(d Difference) bool { return d.Verdict == Worse })
}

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
		writeWrapped(&text, "", "inconclusive: the figure varies too much to tell. Make more runs, or longer ones.")
	}
	writeWrapped(&text, "", summary(numbers))
	_, err := io.WriteString(w, text.String())
	return err
}

// word is the verdict so that what matters catches the eye.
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
