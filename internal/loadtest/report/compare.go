package report

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// Verdict is the result of comparing B's value with A's.
type Verdict string

// The verdicts of a comparison.
const (
	Same     Verdict = "same"       // A and B are known to be close
	Better   Verdict = "better"     // B is better
	Worse    Verdict = "worse"      // B is worse
	OnlyOne  Verdict = "only one"   // the other run has no such phase
	NotKnown Verdict = "not judged" // Difference.Reason says why
	// Inconclusive means that the runs vary too much to show either a difference or its absence.
	Inconclusive Verdict = "inconclusive"
)

// Decided reports whether the verdict is same, better or worse.
func (v Verdict) Decided() bool { return v == Same || v == Better || v == Worse }

// Difference is one figure of two runs.
type Difference struct {
	Phase  string `json:"phase"`  // empty for a figure of the whole run
	Figure string `json:"figure"` // "rate", "p50", "p99", "errors", "gap", "twice", "lost", "phantom", "recovery", "delivery-p50", "delivery-p99"
	// A and B are in calls per second (rate), microseconds (latencies), a share of calls (errors),
	// milliseconds (gap, recovery), or calls.
	A       float64 `json:"a"`
	B       float64 `json:"b"`
	SpreadA float64 `json:"spread_a"` // same unit as A; 0 if the figure has no spread
	SpreadB float64 `json:"spread_b"`
	Verdict Verdict `json:"verdict"`
	Reason  string  `json:"reason,omitempty"` // why it is not judged
}

// The thresholds of Compare.
const (
	minIntervals = 5     // intervals needed to estimate how much a phase's rate varies
	minChange    = 0.02  // smallest relative change between the medians of several runs
	errorSigmas  = 3     // standard deviations by which error shares must differ
	errorCalls   = 3     // failed calls that the worse side must have
	errorFactor  = 1.5   // tolerated ratio between error shares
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

// Compare compares two runs phase by phase.  The phases cover what they do in a condition of an [SLO].  It
// matches them by name, and equal names by order.  If a call has failed outside of the matched phases, it
// also compares the errors of the whole runs.
//
// It returns an error that names the difference if the runs differ in the kind of target, the load
// with its length and workloads, the contract, the serializer or the faults.  Seed, clients,
// machine and versions may differ, but figures from two machines also compare the machines.  The callers
// of an open loop may differ if no call waited for one.
//
// Two single runs cannot show how much runs vary, so rate and p50 have a margin of 10 %, and p99 one of
// 25 %.  B differs if it is beyond the margin at a significance level of 1 %.  It is the same if it is
// within the margin with 95 % confidence, and else inconclusive.  The spread of these figures is the
// distance between the confidence bounds, and the spread of the errors is one standard error.
//
//   - rate is tested with Student's t, on up to 20 successive parts of the phase.  With fewer than 5
//     intervals on a side it is not judged.
//   - p50 and p99 are tested on the whole histograms, with Fisher's exact test of the calls above a
//     limit.  Slow calls that come in a burst count as one.  A p99 is not judged with
//     fewer than 400 calls on a side, and a p50 with fewer than 8.
//   - errors is the share of failed calls.  B differs if the shares are more than 3 standard
//     deviations apart (a pooled two-proportion test, which assumes that calls fail
//     independently), by more than a factor of 1.5 or 5 percentage points, and if the side with more has at
//     least 3 failed calls.  The tolerance is there because calls do not fail independently: a fault
//     fails all that are under way.  B is the same if the difference plus 2 standard deviations is
//     within that tolerance or 0.1 percentage points, and else inconclusive.
//   - gap is the same within a factor of 2, or 100 ms.  Beyond that it differs if long gaps recur
//     significantly, or if it is in the phase of a fault and over twice any gap in the other phases.
//     Otherwise it is inconclusive.
//   - twice, lost and phantom are over the whole run and have no tolerance: one more is worse.
//     They are not judged if a side has no ledger, or one that could not be read to its end.
//
// A phase in which no call ended on one side is worse there, unless it was too short for a call.
// For a script, p50, p99 and errors are also
// compared for each task, and one more wrong answer or failed check is worse.
//
// B is worse in the figure "failed-runs" if it alone was cut short, or failed by a problem that its
// figures do not show.  If either side was cut short, no other figure is the same or better.
func Compare(a, b *Report) ([]Difference, error) {
	if err := cmp.Or(sameKind(a, b, "A", "B"), checkCallers([]*Report{a, b})); err != nil {
		return nil, fmt.Errorf("report: compare: %w", err)
	}
	runA, errA := newComparedRun(a)
	runB, errB := newComparedRun(b)
	if err := errors.Join(errA, errB); err != nil {
		return nil, fmt.Errorf("report: compare: %w", err)
	}
	dropRepeatedSpans([]*comparedRun{runA, runB})
	var found []Difference
	for _, s := range runA.spans {
		if other, isMatched := runB.find(s.key); isMatched {
			found = append(found, compareSpans(s, other)...)
		} else {
			found = append(found, Difference{Phase: s.Name, Figure: "rate", A: s.Rate, Verdict: OnlyOne})
		}
	}
	for _, s := range runB.spans {
		if _, isMatched := runA.find(s.key); !isMatched {
			found = append(found, Difference{Phase: s.Name, Figure: "rate", B: s.Rate, Verdict: OnlyOne})
		}
	}
	found = append(found, compareUnmatchedErrors(found, []*comparedRun{runA}, []*comparedRun{runB})...)
	return withWholeRuns(found, []*Report{a}, []*Report{b}), nil
}

// withWholeRuns adds the figures of the whole runs to those of their phases.
func withWholeRuns(ofPhases []Difference, a, b []*Report) []Difference {
	found := slices.Concat(ofPhases, compareLedgers(worstLedger(a), worstLedger(b)), compareScripts(a, b))
	return withFailedRuns(found, a, b)
}

// sameKind returns an error if two runs are not comparable.
func sameKind(a, b *Report, nameA, nameB string) error {
	for _, r := range []*Report{a, b} {
		if r.Schema != Schema {
			return fmt.Errorf("schema is %q, want %q", r.Schema, Schema)
		}
	}
	if err := cmp.Or(b.checkFigures(nameB), a.checkFigures(nameA)); err != nil {
		return err
	}
	faultsA, faultsB := faultSpecs(a), faultSpecs(b)
	if a.CutShort || b.CutShort { // a report has only the faults that have begun
		faultsA, faultsB = "", ""
	}
	for _, c := range []struct {
		what string
		a, b any
	}{
		{"kind of target", a.Target.Kind, b.Target.Kind},
		{"proxy in front of the target", a.Target.Proxied, b.Target.Proxied},
		{"load", a.Load.essence(), b.Load.essence()},
		{"faults", faultsA, faultsB},
	} {
		if c.a != c.b {
			return fmt.Errorf("the runs are not of the same kind: %s is %q in %s, %q in %s: compare runs of the same command",
				c.what, fmt.Sprint(c.a), nameA, fmt.Sprint(c.b), nameB)
		}
	}
	return nil
}

// checkFigures returns an error if the figures of a run cannot be compared with any others.
func (r *Report) checkFigures(name string) error {
	switch {
	case r.Generator.Saturated:
		return fmt.Errorf("the generator was saturated in %s, so its figures are not the target's: repeat it with more --processes, or a lower --rate", name)
	case r.omitsTimeouts():
		return fmt.Errorf("calls timed out in %s, and the release that recorded it left them out of the latency: repeat the run with this release", name)
	}
	return nil
}

// checkCallers returns an error if runs differ in their callers, and one had too few.  Callers that an open
// loop has to spare do not affect its figures.
func checkCallers(runs []*Report) error {
	for _, r := range runs {
		other := slices.IndexFunc(runs, func(o *Report) bool { return o.Load.Callers != r.Load.Callers })
		if r.Generator.Waited > 0 && other >= 0 {
			return fmt.Errorf("calls waited for a free caller in a run with --callers %d, and another run has --callers %d: "+
				"repeat the other with --callers %[1]d, or the first with --callers %[3]d%s",
				r.Load.Callers, runs[other].Load.Callers, r.Generator.NeededCallers, r.Generator.CallersProviso())
		}
	}
	return nil
}

// essence describes the settings of a load that must match for a comparison.
func (l Load) essence() string {
	l.WarmupS, l.Clients = 0, nil
	if l.Mode == "open" {
		l.Callers = 0 // see checkCallers
	}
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

func compareSpans(a, b comparedSpan) []Difference {
	if a.run.isSliver(a.Phase) || b.run.isSliver(b.Phase) {
		return []Difference{{Phase: a.Name, Figure: "rate", A: a.Rate, B: b.Rate, Verdict: NotKnown, Reason: "the phase is too short for a call"}}
	}
	if (a.ended() == 0) != (b.ended() == 0) {
		// Nothing ended on one side: that is a difference, however few intervals there are, and
		// there is nothing else to compare.
		return []Difference{{Phase: a.Name, Figure: "rate", A: a.Rate, B: b.Rate, Verdict: verdict(a.Rate, b.Rate, true)}}
	}
	found := []Difference{compareRates(a, b)}
	latencyA, errA := distributionOf(a.partsWithStragglers())
	latencyB, errB := distributionOf(b.partsWithStragglers())
	for _, d := range []Difference{
		{Figure: "p50", A: a.Latency.P50, B: b.Latency.P50},
		{Figure: "p99", A: a.Latency.P99, B: b.Latency.P99},
	} {
		if errA != nil || errB != nil {
			d.Verdict, d.Reason = NotKnown, "a histogram is missing or damaged in "+sideWithout(errA == nil, errB == nil)
		} else {
			d = compareQuantiles(d, latencyA, latencyB)
		}
		found = append(found, d)
	}
	found = append(found, compareErrors(a.Counts, b.Counts), compareGaps(a, b))
	for k := range found {
		found[k].Phase = a.Name
	}
	return found
}

// isWithinMargin reports whether the two values are close.
func (d Difference) isWithinMargin() bool { return max(d.A, d.B) <= margin(d.Figure)*min(d.A, d.B) }

// compareRates compares the throughput of a span.
func compareRates(a, b comparedSpan) Difference {
	d := Difference{Figure: "rate", A: a.Rate, B: b.Rate, Verdict: NotKnown}
	ratesA, ratesB := a.run.ratesOf(a.span), b.run.ratesOf(b.span)
	side, fewest := "A", len(ratesA)
	if len(ratesB) < fewest {
		side, fewest = "B", len(ratesB)
	}
	if fewest < minIntervals {
		d.Reason = fmt.Sprintf("%s has %d of at least %d intervals", side, fewest, minIntervals)
		return d
	}
	errorA, errorB := standardError(ratesA), standardError(ratesB)
	freedom := min(fewest-1, len(criticalT1))
	criticalForDifference, criticalForBounds := criticalT1[freedom-1], criticalT10[freedom-1]
	d.SpreadA, d.SpreadB = 2*criticalForBounds*errorA, 2*criticalForBounds*errorB
	beyondMargin := max(d.A, d.B) - margin(d.Figure)*min(d.A, d.B)
	uncertainty := math.Hypot(errorA, errorB)
	// The rate of an open loop is given.  Uneven latency only moves replies from one span to the next.
	isGiven := a.run.Load.asked(0) != nil
	switch {
	case beyondMargin > criticalForDifference*uncertainty:
		d.Verdict = verdict(d.A, d.B, true)
	case -beyondMargin >= criticalForBounds*uncertainty, isGiven && d.isWithinMargin():
		d.Verdict = Same
	default:
		d.Verdict = Inconclusive
	}
	return d
}

// ratesOf returns the throughput of successive parts of a span.  It leaves out the drain after the load,
// and the slivers that a new phase cuts off an interval.
func (r *Report) ratesOf(s span) []float64 {
	usual := r.usualInterval()
	var rates []float64
	for _, part := range s.parts() {
		var replies, length float64
		for _, v := range part {
			if v.From < r.Load.DurationS {
				replies += v.Rate * (v.To - v.From)
				length += v.To - v.From
			}
		}
		if length > 0 && length >= usual/2 {
			rates = append(rates, replies/length)
		}
	}
	return rates
}

// standardError returns the standard error of the mean of two or more values.
func standardError(values []float64) float64 {
	n := float64(len(values))
	var mean, squares float64
	for _, v := range values {
		mean += v / n
	}
	for _, v := range values {
		squares += (v - mean) * (v - mean)
	}
	return math.Sqrt(squares / (n - 1) / n)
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

// sideWithout names the sides whose argument is false.
func sideWithout(a, b bool) string {
	switch {
	case a:
		return "B"
	case b:
		return "A"
	}
	return "A and B"
}

// AnyWorse reports whether B is worse in any figure.
func AnyWorse(d []Difference) bool {
	return slices.ContainsFunc(d, func(d Difference) bool { return d.Verdict == Worse })
}
