package report

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// CapacitySchema is the version of the JSON of a [Capacity].
const CapacitySchema = "pyro-cluster/loadtest-capacity/1"

// Capacity is the result of a search for the highest rate at which an SLO holds.
type Capacity struct {
	Schema      string      `json:"schema"`                // version of the format: CapacitySchema
	Name        string      `json:"name,omitempty"`        // the scenario's name
	Started     time.Time   `json:"started"`               // when the command started, in UTC
	Command     []string    `json:"command"`               // the command line
	Environment Environment `json:"environment"`           // the generator's machine and software
	Target      Target      `json:"target"`                // what was tested
	Load        Load        `json:"load"`                  // load of the first trial; the others differ in their rate and callers
	Searches    []Search    `json:"searches"`              // the search without faults, then the one with them
	DroppedSLO  []string    `json:"dropped_slo,omitempty"` // see [Report]
	Problems    []string    `json:"problems"`              // why a search was aborted, or did not find a rate
	OK          bool        `json:"ok"`                    // every search finished, and found a rate
}

// Search is a series of trials under the same faults.
type Search struct {
	Faults     []string `json:"faults"`      // the faults as given in --fault
	SLO        string   `json:"slo"`         // the conditions that applied to this search
	Rate       float64  `json:"rate"`        // highest rate at which the SLO held; 0 if there is none
	Limit      Limit    `json:"limit"`       // what ended the search
	Detail     string   `json:"detail"`      // evidence for Limit, as a sentence
	DeadlineMS float64  `json:"deadline_ms"` // latency up to which a call counts for a trial's Goodput
	Trials     []Trial  `json:"trials"`      // the trials, in the order in which they ran
	// NeededCallers is the --callers that the lowest failing rate needs, if calls waited for a caller there.
	NeededCallers int `json:"needed_callers,omitempty"`
}

// Limit is what kept a search from finding a higher rate.
type Limit string

// The limits of a search.
const (
	LimitSLO        Limit = "slo"        // the target missed the SLO at the next higher rate
	LimitGenerator  Limit = "generator"  // the generator lacked CPU time or callers
	LimitMaxRate    Limit = "max-rate"   // the SLO held at the highest rate allowed
	LimitUnfinished Limit = "unfinished" // the search was aborted
)

// Trial is the summary of one run at a constant rate.
type Trial struct {
	Rate       float64 `json:"rate"`       // offered calls per second
	Throughput float64 `json:"throughput"` // successful calls per second
	// Goodput is the calls per second that were due in the trial, and succeeded within the deadline of
	// its search; at most Throughput.
	Goodput   float64   `json:"goodput"`
	Callers   int       `json:"callers"`            // maximum number of calls in flight
	Failed    int64     `json:"failed"`             // number of failed calls
	Latency   Latency   `json:"latency"`            // latency of the calls that succeeded or timed out
	Generator Generator `json:"generator"`          // how well the generator kept up
	Missed    []string  `json:"missed"`             // reasons why it is not OK
	OK        bool      `json:"ok"`                 // the SLO held, and the rate was sustained
	Warnings  []string  `json:"warnings,omitempty"` // see [Report]
}

// Trial summarizes a run at the given rate.
func (r *Report) Trial(rate float64) Trial {
	t := Trial{
		Rate: rate, Throughput: r.Total.Rate, Callers: r.Load.Callers, Failed: r.Total.Failed(), Latency: r.Total.Latency,
		Generator: r.Generator, Missed: []string{}, OK: r.OK,
	}
	t.Latency.Histogram = ""
	t.Warnings = r.Warnings
	for _, c := range r.SLO {
		if !c.OK {
			t.Missed = append(t.Missed, c.Want+": "+c.Got)
		}
	}
	if !r.Generator.Kept {
		t.Missed = append(t.Missed, "rate not sustained")
	}
	if r.Generator.GrowingWork != "" {
		// The run has met its SLO only because it was short.
		t.OK = false
		t.Missed = append(t.Missed, "the backlog of "+r.Generator.GrowingWork+" grew")
	}
	if !r.OK && r.Generator.Saturated {
		t.Missed = append(t.Missed, "the generator was saturated")
	}
	if !r.OK && len(t.Missed) == 0 {
		t.Missed = append(t.Missed, r.Problems...)
	}
	if kinds := errorKinds(r.Total.Counts); !r.OK && len(kinds) > 0 {
		t.Missed = append(t.Missed, "most frequent error: "+kinds[0])
	}
	return t
}

// Goodput returns the calls per second that were due in the run, and succeeded within the deadline.
// It is at most the throughput: a backlog that is answered after the load adds nothing to what the target can do.
func (r *Report) Goodput(deadline time.Duration) (float64, error) {
	h, err := r.Total.Latency.Decode()
	if h == nil || r.Load.DurationS == 0 {
		return 0, err
	}
	// The histogram has no cumulative counts, but its quantiles ascend.
	calls := int(h.TotalCount())
	inTime := sort.Search(calls, func(i int) bool { return h.ValueAtPercentile(100*float64(i+1)/float64(calls)) > int64(deadline) })
	succeeded := min(int64(inTime), r.Total.Good) // a timeout may be shorter than the deadline
	return min(float64(succeeded)/r.Load.DurationS, r.Total.Rate), nil
}

// String returns the result of the trial in one line.
func (t Trial) String() string {
	return fmt.Sprintf("%s/s in time, p50 %s, p99 %s, %s failed: %s", formatRate(t.Goodput), formatMicros(t.Latency.P50), formatMicros(t.Latency.P99), formatInt(t.Failed), t.outcome())
}

func (t Trial) outcome() string {
	if t.OK {
		return "ok"
	}
	return "MISSED " + strings.Join(t.Missed, ", ")
}

// Title names the faults of the search: "without faults", or "with" and their list.
func (s Search) Title() string {
	if len(s.Faults) == 0 {
		return "without faults"
	}
	return "with " + strings.Join(s.Faults, " and ")
}

func (s Search) headline() string {
	rate := formatNumber(s.Rate) + " calls/s " + s.Title()
	switch {
	case s.Limit == LimitUnfinished:
		return "search " + s.Title() + " not finished"
	case s.Rate == 0:
		return "no rate meets the SLO " + s.Title()
	case s.Limit == LimitGenerator:
		return "at least " + rate + " (limited by the generator)"
	case s.Limit == LimitMaxRate:
		return "at least " + rate
	}
	return rate
}

// byRate returns the trials in ascending order of their rates.
func (s Search) byRate() []Trial {
	return slices.SortedStableFunc(slices.Values(s.Trials), func(a, b Trial) int { return cmp.Compare(a.Rate, b.Rate) })
}

func (c *Capacity) headline() string {
	var parts []string
	var g Generator
	for _, s := range c.Searches {
		parts = append(parts, s.headline())
		g.NeededCallers = max(g.NeededCallers, s.NeededCallers)
		g.NeedsRoom = g.NeedsRoom || slices.ContainsFunc(s.Trials, func(t Trial) bool { return t.Generator.NeedsRoom })
	}
	if g.NeededCallers > 0 {
		parts = append(parts, describeWaits(g))
	}
	return strings.Join(parts, "; ") + describeDropped(c.DroppedSLO)
}

func (c *Capacity) title() string { return cmp.Or(c.Name, c.Target.Kind+" "+c.Target.Name) }

// caveats name limits of the generator that a search cannot detect, and repeat the warnings of the trials
// on which its result rests.
func (c *Capacity) caveats() []string {
	var caveats []string
	if c.Target.Kind == "spawned" {
		caveats = append(caveats, "The generator and the spawned target shared "+display.GroupedCount(c.Environment.CPUs, "CPU")+".")
	}
	if len(c.Load.Clients) > 0 {
		caveats = append(caveats, "Each Python client is one process, which may saturate before the target does.")
	}
	if t, found := c.firstQueued(); found {
		caveats = append(caveats, fmt.Sprintf("From %s calls/s on, calls queued in the generator, where the target cannot shed them. "+
			"To overload the target itself, raise --callers (%d) to the rate times --timeout%s.", formatNumber(t.Rate), t.Callers, t.Generator.CallersProviso()))
	}
	for _, s := range c.Searches {
		decisive := slices.IndexFunc(s.Trials, func(t Trial) bool { return t.OK && t.Rate == s.Rate })
		if decisive < 0 {
			continue
		}
		for _, warning := range s.Trials[decisive].Warnings {
			caveats = append(caveats, fmt.Sprintf("At %s calls/s %s, %s.", formatNumber(s.Rate), s.Title(), warning))
		}
	}
	return caveats
}

// firstQueued returns the trial with the lowest rate above the capacity without faults at which the generator ran
// out of callers.
func (c *Capacity) firstQueued() (_ Trial, found bool) {
	for _, s := range c.Searches[:min(len(c.Searches), 1)] {
		for _, t := range s.byRate() {
			// Lag has the calls that found a free caller, however late they began.
			if g := t.Generator; t.Rate > s.Rate && float64(max(g.Begun, g.Lag.Count)) < 0.99*float64(g.Due) {
				return t, true
			}
		}
	}
	return Trial{}, false
}

// Write writes the JSON.
func (c *Capacity) Write(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(c)
}

// WriteText writes a table of the trials of each search, and the result.
func (c *Capacity) WriteText(w io.Writer) error {
	var b strings.Builder
	if c.Name != "" {
		writeWrapped(&b, "name       ", plain(c.Name))
	}
	writeWrapped(&b, "target     ", plain(c.Target.describe()))
	writeWrapped(&b, "trial 1    ", plain(c.Load.describe()))
	writeWrapped(&b, "started    ", fmt.Sprintf("%s, seed %d", c.Started.Format(time.RFC3339), c.Load.Seed))
	for _, s := range c.Searches {
		b.WriteByte('\n')
		writeWrapped(&b, "", plain(s.Title()+", SLO "+s.SLO+"; in time is within "+formatMillis(s.DeadlineMS)))
		t := table{}
		t.add("SLO", "offered/s", "ok/s", "in time/s", "p50", "p90", "p99", "p99.9", "p99.99", "max", "failed", "generator CPU")
		for _, v := range s.byRate() {
			row := append([]string{okOrMissed(v.OK), formatNumber(v.Rate), formatRate(v.Throughput), formatRate(v.Goodput)}, v.Latency.cells()...)
			t.add(append(row, formatInt(v.Failed), formatShare(v.Generator.CPUFrac))...)
		}
		t.write(&b, "")
		writeWrapped(&b, "limit      ", plain(s.Detail))
	}
	b.WriteByte('\n')
	for _, text := range c.caveats() {
		writeWrapped(&b, "note       ", plain(text))
	}
	for _, text := range c.Problems {
		writeLines(&b, "problem    ", text)
	}
	writeWrapped(&b, "capacity   ", plain(c.headline()))
	_, err := io.WriteString(w, b.String())
	return err
}

// WriteHTML writes a self-contained page that plots goodput and latency against the offered rate.
func (c *Capacity) WriteHTML(w io.Writer) error {
	parts := loadParts()
	p := struct {
		*Capacity
		frame
		Caveats []string
	}{c, parts.frame(c.title(), c.headline(), "missed"), c.caveats()}
	if c.OK {
		p.Verdict = "ok"
	}
	p.Plots = map[string]any{"searches": c.Searches}
	p.Facts = []fact{
		{"command", shellCommand(c.Command)},
		{"seed", fmt.Sprint(c.Load.Seed)},
		{"target", c.Target.describe()},
		{"first trial", c.Load.describe()},
		{"machine", machine(c.Environment)},
		{"versions", versions(c.Environment)},
	}
	return parts.write(w, "capacity", p)
}
