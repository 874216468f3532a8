package report

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// WriteText writes the summary for the end of a run: the requested load, a table of phases,
// workloads, faults, members, errors, ledger, baselines, SLO and problems.  Empty sections are omitted.
// Lines have at most 120 columns, unless a word is longer.
func (r *Report) WriteText(w io.Writer) error {
	var b strings.Builder
	r.textHead(&b)
	r.textPhases(&b)
	r.textWorks(&b)
	r.textFaults(&b)
	r.textMembers(&b)
	r.textErrors(&b)
	r.textMessages(&b)
	r.textDelivery(&b)
	r.textLedger(&b)
	r.textBaselines(&b)
	r.textChecks(&b)
	r.textSLO(&b)
	for _, p := range r.Problems {
		writeLines(&b, "problem    ", p)
	}
	for _, warning := range r.Warnings {
		writeLines(&b, "warning    ", warning)
	}
	writeWrapped(&b, "result     ", r.headline())
	_, err := io.WriteString(w, b.String())
	return err
}

// headline is the outcome in a few words.
func (r *Report) headline() string {
	text := r.outcome()
	if r.Generator.Saturated {
		text += "; THE GENERATOR WAS SATURATED, so the target may be faster than this"
	}
	if r.Generator.Waited > 0 {
		text += "; " + describeWaits(r.Generator)
	}
	return text + describeDropped(r.DroppedSLO)
}

func describeWaits(g Generator) string {
	return fmt.Sprintf("calls waited for a free caller, so the target may be faster: give --callers %d%s", g.NeededCallers, g.CallersProviso())
}

const whyDropped = "only the last --slo counts"

// describeDropped returns the end of a headline, which is empty if no condition was dropped.
func describeDropped(conditions []string) string {
	if len(conditions) == 0 {
		return ""
	}
	return "; NOT JUDGED, since " + whyDropped + ": " + plain(strings.Join(conditions, ", "))
}

func (r *Report) outcome() string {
	missed := 0
	for _, c := range r.SLO {
		if !c.OK {
			missed++
		}
	}
	switch failure := r.Script.failure(); {
	case failure != "":
		return "FAILED: " + plain(failure)
	case missed > 0:
		return fmt.Sprintf("MISSED: %d of %d conditions of the SLO do not hold", missed, len(r.SLO))
	case len(r.brokenRules()) > 0 && !slices.Contains(r.FailedBy, byProblem):
		return "FAILED: " + strings.Join(r.brokenRules(), ", and ")
	case !r.OK:
		return "FAILED: a problem invalidates the run"
	case len(r.SLO) == 1:
		return "ok: the condition of the SLO holds"
	case len(r.SLO) > 0:
		return fmt.Sprintf("ok: all %d conditions of the SLO hold", len(r.SLO))
	}
	return "done: no SLO was given"
}

func (r *Report) textHead(b *strings.Builder) {
	if r.Name != "" {
		writeWrapped(b, "name       ", plain(r.Name))
	}
	writeWrapped(b, "target     ", plain(r.Target.describe()))
	writeWrapped(b, "load       ", plain(r.Load.describe()))
	writeWrapped(b, "generator  ", r.Generator.describe(r.Load.Mode))
	writeWrapped(b, "started    ", fmt.Sprintf("%s, seed %d", r.Started.Format(time.RFC3339), r.Load.Seed))
}

func (t Target) describe() string {
	text := fmt.Sprintf("%s %s", t.Kind, t.Name)
	switch n := len(t.Members); {
	case n == 1 && t.Members[0] != t.Name:
		text += ": " + t.Members[0]
	case n > 1:
		text += fmt.Sprintf(": %d members", n)
	}
	if t.Secure {
		text += ", with mTLS"
	}
	if t.ACLFile != "" {
		text += " and the ACL of " + t.ACLFile
	}
	if t.Proxied {
		text += ", behind a fault-injecting proxy, which adds latency"
	}
	return text
}

func (l Load) describe() string {
	parts := []string{"closed loop"}
	if l.Mode == "open" {
		var steps []string
		for _, s := range l.Steps {
			steps = append(steps, fmt.Sprintf("%s/s for %s", formatRate(s.Rate), seconds(s.ForS)))
		}
		parts = []string{"open loop, " + strings.Join(steps, ", then ")}
	} else {
		parts[0] += " for " + seconds(l.DurationS)
	}
	if l.WarmupS > 0 {
		parts[0] += " after " + seconds(l.WarmupS) + " of warm-up"
	}
	if l.Callers > 0 {
		parts = append(parts, display.GroupedCount(l.Callers, "caller"))
	}
	if len(l.Clients) > 0 {
		parts = append(parts, "clients "+strings.Join(l.Clients, ","))
	}
	if l.Connections > 0 {
		parts = append(parts, display.GroupedCount(l.Connections, "connection")+" to each member")
	}
	if len(l.Works) > 0 {
		parts = append(parts, "workload "+strings.Join(l.Works, ","))
	}
	if l.Contract != "" {
		parts = append(parts, "contract "+l.Contract)
	}
	if l.Serializer != "" {
		parts = append(parts, "serializer "+l.Serializer)
	}
	if l.Generators > 1 {
		parts = append(parts, display.GroupedCount(l.Generators, "generator"))
	}
	return strings.Join(parts, "; ")
}

func (g Generator) describe(mode string) string {
	var text string
	if mode == "open" {
		kept := "rate sustained"
		if !g.Kept {
			kept = "RATE NOT SUSTAINED"
		}
		if g.Growth > 0 {
			kept += ", the backlog grew"
		}
		text = fmt.Sprintf("%s: %s of %s calls sent in time, %s unsent; scheduling lag p99 %s, max %s; ", kept,
			formatInt(g.Begun), formatInt(g.Due), formatInt(g.Unsent), formatMicros(g.Lag.P99), formatMicros(g.Lag.Max))
	} else {
		text = fmt.Sprintf("%s calls; ", formatInt(g.Begun))
	}
	if g.Saturated {
		text = "SATURATED; " + text
	}
	return text + fmt.Sprintf("%.1f s of CPU, %s of the machine", g.CPUS, formatShare(g.CPUFrac))
}

// seconds formats a configured duration, as in "1m30s".
func seconds(s float64) string {
	return time.Duration(s * float64(time.Second)).Round(time.Millisecond).String()
}

func (r *Report) textPhases(b *strings.Builder) {
	t := table{}
	t.add("phase", "length", "ok/s", "p50", "p90", "p99", "p99.9", "p99.99", "max", "gap", "first ok", "failed")
	phases := r.Phases
	if len(phases) != 1 {
		phases = append(slices.Clip(phases), r.sum())
	}
	for _, p := range phases {
		row := append([]string{plain(p.Name), formatSeconds(p.To - p.From), formatRate(p.Rate)}, p.Latency.cells()...)
		t.add(append(row, p.gapCell(), p.firstGoodCell(), formatInt(p.Failed()))...)
	}
	b.WriteByte('\n')
	t.write(b, "")
	b.WriteByte('\n')
}

// sum returns Total with the name "total", for tables.
func (r *Report) sum() Phase {
	p := r.Total
	p.Name = "total"
	return p
}

// cells are the quantiles for a table.
func (l Latency) cells() []string {
	return []string{l.cell(l.P50, 1), l.cell(l.P90, 10), l.cell(l.P99, 100), l.cell(l.P999, 1000), l.cell(l.P9999, 10_000), l.cell(l.Max, 1)}
}

// cell formats a quantile that needs some number of calls.  With fewer it would only repeat the maximum.
func (l Latency) cell(micros float64, neededCalls int64) string {
	if l.Count < neededCalls {
		return "-"
	}
	return formatMicros(micros)
}

func (c Counts) gapCell() string {
	if c.Good == 0 {
		return "-"
	}
	return formatMillis(c.GapMS)
}

func (p Phase) firstGoodCell() string {
	switch {
	case p.FirstGoodMS >= 0:
		return formatMillis(p.FirstGoodMS)
	case p.Good > 0 || p.Rate > 0: // only calls from before the phase succeeded, or a merge does not know
		return "-"
	}
	return "never"
}

func (r *Report) textWorks(b *strings.Builder) {
	if r.Script != nil {
		r.textTasks(b)
		return
	}
	if len(r.Works) < 2 {
		return
	}
	t := table{}
	t.add("workload", "ok/s", "p50", "p90", "p99", "p99.9", "p99.99", "max", "gap", "failed")
	for _, w := range r.Works {
		row := append([]string{plain(w.Name), formatRate(w.Rate)}, w.Latency.cells()...)
		t.add(append(row, w.gapCell(), formatInt(w.Failed()))...)
	}
	t.write(b, "")
	b.WriteByte('\n')
}

func (r *Report) textFaults(b *strings.Builder) {
	if len(r.Faults) == 0 {
		return
	}
	t := table{left: 2}
	t.add("fault", "target", "at", "took", "healed at", "took", "recovery")
	for _, f := range r.Faults {
		row := []string{plain(f.label()), shorten(plain(r.targetCell(f)), 40), formatSeconds(f.At), formatMillis(f.TookMS)}
		if f.Healed >= 0 {
			row = append(row, formatSeconds(f.Healed), formatMillis(f.HealedMS))
		} else {
			row = append(row, "-", "-")
		}
		t.add(append(row, f.recoveryCell())...)
		for i, step := range f.Replacements {
			t.add(fmt.Sprint("  step ", i+1), plain(step.Target), formatSeconds(step.At), step.tookCell())
		}
	}
	t.write(b, "")
	if note := r.noteOnRareWorks(); note != "" {
		writeWrapped(b, "", plain(note))
	}
	b.WriteByte('\n')
}

func (step Replacement) tookCell() string {
	if step.Ready < 0 {
		return "never ready"
	}
	return formatMillis(1e3 * (step.Ready - step.At))
}

func (f Fault) label() string {
	if f.Round > 1 {
		return fmt.Sprintf("%s (round %d)", f.Spec, f.Round)
	}
	return f.Spec
}

// errorKinds are the kinds of failed calls, the most frequent first.
func errorKinds(c Counts) []string {
	return slices.SortedFunc(maps.Keys(c.Errors), func(a, b string) int {
		return cmp.Or(cmp.Compare(c.Errors[b], c.Errors[a]), cmp.Compare(a, b))
	})
}

func (r *Report) textErrors(b *strings.Builder) {
	for _, kind := range errorKinds(r.Total.Counts) {
		var where []string
		for _, p := range r.Phases {
			if n := p.Errors[kind]; n > 0 && len(r.Phases) > 1 {
				where = append(where, fmt.Sprintf("%s in %s", formatInt(n), plain(p.Name)))
			}
		}
		text := fmt.Sprintf("%s: %s", kind, formatInt(r.Total.Errors[kind]))
		if len(where) > 0 {
			text += " (" + strings.Join(where, ", ") + ")"
		}
		writeWrapped(b, "failed     ", plain(text))
	}
}

func (r *Report) textDelivery(b *strings.Builder) {
	if d := r.Delivery; d != nil {
		writeWrapped(b, "delivery   ", fmt.Sprintf("%s events; end-to-end latency p50 %s, p99 %s, max %s; %s redelivered",
			formatInt(d.Latency.Count), formatMicros(d.Latency.P50), formatMicros(d.Latency.P99), formatMicros(d.Latency.Max), formatInt(d.Redelivered)))
	}
}

func (r *Report) textLedger(b *strings.Builder) {
	if r.Ledger == nil {
		return
	}
	writeWrapped(b, "ledger     ", r.Ledger.describe())
	for _, e := range r.Ledger.Examples {
		writeWrapped(b, "           ", plain(e))
	}
}

func (l *Ledger) describe() string {
	text := fmt.Sprintf("%s calls, %s ran, %s twice, %s lost, %s ran though reported as not executed; %s with an unknown outcome, of which %s ran",
		formatInt(l.Calls), formatInt(l.Ran), formatInt(l.Twice), formatInt(l.Lost), formatInt(l.Phantom), formatInt(l.Unknown), formatInt(l.UnknownRan))
	if l.OnewayLost > 0 {
		text += fmt.Sprintf("; %s oneway calls never ran", formatInt(l.OnewayLost))
	}
	if l.Strangers > 0 {
		text += fmt.Sprintf("; %s ids that no caller used", formatInt(l.Strangers))
	}
	if !l.Complete {
		text += "; NOT COMPLETE: a ledger could not be read to its end, so lost may be too high and twice too low"
	}
	return text
}

func (r *Report) textBaselines(b *strings.Builder) {
	if len(r.Baselines) == 0 {
		return
	}
	b.WriteByte('\n')
	t := table{}
	t.add("baseline", "ok/s", "p50", "p90", "p99", "p99.9", "p99.99", "max", "failed", "× rate", "× p50", "× p99")
	for _, v := range r.Baselines {
		row := append([]string{plain(v.Name), formatRate(v.Rate)}, v.Latency.cells()...)
		t.add(append(row, formatInt(v.Failed()), formatRatio(v.RateRatio), formatRatio(v.P50Ratio), formatRatio(v.P99Ratio))...)
	}
	t.write(b, "")
	b.WriteString("(×: ratio of the run's first phase to the baseline)\n\n")
}

func okOrMissed(ok bool) string {
	if ok {
		return "ok"
	}
	return "MISSED"
}

func (r *Report) textSLO(b *strings.Builder) {
	for _, c := range r.SLO {
		writeWrapped(b, fmt.Sprintf("SLO        %-6s ", okOrMissed(c.OK)), plain(c.Want+": "+c.Got))
	}
}
