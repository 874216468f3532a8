package report

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
)

// Check is the result of one condition of the SLO.
type Check struct {
	Want string `json:"want"` // the condition, such as "p99<5ms"
	Got  string `json:"got"`  // the measured value, such as "6.1 ms"
	OK   bool   `json:"ok"`   // the condition holds
}

// SLO is a list of conditions on a run, all of which must hold.
type SLO []Condition

// Condition is one condition of an SLO.  [ParseSLO] creates it.
type Condition struct {
	text   string
	figure *figure
	work   string // the workload or task to check; empty means all together
	phase  string // name prefix of the phases to check
	all    bool   // true if the condition covers the whole run instead of phases
	op     string
	limit  float64 // same unit as the figure
	share  bool    // true if the limit on errors is a fraction of all calls, not a count
}

// String returns the text that the condition was parsed from.
func (c Condition) String() string { return c.text }

// Figure returns the name of what the condition limits, such as "p99".
func (c Condition) Figure() string { return c.figure.name }

// figure is a metric that a condition can limit.
type figure struct {
	name    string
	unit    unit
	latency bool                // true for a quantile of the calls' latency
	ledger  func(*Ledger) int64 // exactly one of ledger, run and phase is set
	// run returns a value of the whole run in microseconds, or why it is unknown.
	run func(*Report) (v float64, unknown string)
	// phase returns the value for a phase, in microseconds, calls or calls a second.  ok is false
	// if the value is unknown.
	phase func(Phase) (v float64, ok bool)
}

type unit int

const (
	unitTime unit = iota
	unitCalls
	unitRate
)

var figures = []figure{
	latencyFigure("p50", func(l Latency) float64 { return l.P50 }),
	latencyFigure("p90", func(l Latency) float64 { return l.P90 }),
	latencyFigure("p95", func(l Latency) float64 { return l.P95 }),
	latencyFigure("p99", func(l Latency) float64 { return l.P99 }),
	latencyFigure("p99.9", func(l Latency) float64 { return l.P999 }),
	latencyFigure("p99.99", func(l Latency) float64 { return l.P9999 }),
	latencyFigure("max", func(l Latency) float64 { return l.Max }),
	{name: "gap", unit: unitTime, phase: func(p Phase) (float64, bool) { return gapMicros(p), p.Good > 0 }},
	{name: "errors", unit: unitCalls, phase: func(p Phase) (float64, bool) { return float64(p.Failed()), p.ended() > 0 }},
	{name: "rate", unit: unitRate, phase: func(p Phase) (float64, bool) { return p.Rate, true }},
	{name: "twice", unit: unitCalls, ledger: func(l *Ledger) int64 { return l.Twice }},
	{name: "lost", unit: unitCalls, ledger: func(l *Ledger) int64 { return l.Lost }},
	{name: "phantom", unit: unitCalls, ledger: func(l *Ledger) int64 { return l.Phantom }},
	{name: figureRecovery, unit: unitTime, run: (*Report).slowestRecovery},
	deliveryFigure("p50", func(l Latency) float64 { return l.P50 }),
	deliveryFigure("p99", func(l Latency) float64 { return l.P99 }),
	deliveryFigure("max", func(l Latency) float64 { return l.Max }),
}

const figureRecovery = "recovery"

func deliveryFigure(name string, quantile func(Latency) float64) figure {
	return figure{name: "delivery-" + name, unit: unitTime, run: func(r *Report) (float64, string) {
		if r.Delivery == nil || r.Delivery.Latency.Count == 0 {
			return 0, "no event was delivered"
		}
		return quantile(r.Delivery.Latency), ""
	}}
}

// gapMicros returns the phase's gap, rounded to nanoseconds as limits are.  Without the rounding,
// 1.005 ms would become a little less than 1,005 µs.
func gapMicros(p Phase) float64 { return math.Round(p.GapMS*nanosPerMilli) / nanosPerMicro }

const nanosPerMilli = 1e6

func latencyFigure(name string, quantile func(Latency) float64) figure {
	return figure{name: name, unit: unitTime, latency: true, phase: func(p Phase) (float64, bool) { return quantile(p.Latency), p.Latency.Count > 0 }}
}

func findFigure(name string) (*figure, error) {
	var names []string
	for i := range figures {
		if figures[i].name == name {
			return &figures[i], nil
		}
		names = append(names, figures[i].name)
	}
	return nil, fmt.Errorf("there is no %q: there are %s", name, strings.Join(names, ", "))
}

// ParseSLO parses "p99<5ms,errors<0.01%,twice=0,lost=0": conditions on p50, p90, p95, p99, p99.9,
// p99.99, max, gap (times), errors (a number of calls, or with % a share of all calls that ended),
// rate (successful calls a second), twice, lost, phantom (numbers of calls), each with <, <=, =, >=
// or >.  A name can be limited to the phases whose name begins with a text: "p99[before]<1ms",
// "gap[during]<1s"; the condition then has to hold in each of these phases.  Otherwise it covers
// the whole run.  The times recovery (the slowest), delivery-p50, delivery-p99 and delivery-max
// always cover the whole run.  A condition can be limited to one workload or task: "p95{pay}<50ms",
// "errors{pay}[before]=0".
//
// The error is one line that says what can be written instead.
func ParseSLO(s string) (SLO, error) {
	var slo SLO
	for _, part := range splitConditions(s) {
		c, err := parseCondition(strings.TrimSpace(part))
		if err != nil {
			return nil, fmt.Errorf("SLO has %q: %w", part, err)
		}
		slo = append(slo, c)
	}
	return slo, nil
}

// splitConditions splits at commas, but not within brackets: the name of a phase may have some.
func splitConditions(s string) []string {
	var parts []string
	start, inside := 0, false
	for i, c := range s {
		switch c {
		case '[':
			inside = true
		case ']':
			inside = false
		case ',':
			if !inside {
				parts = append(parts, s[start:i])
				start = i + 1
			}
		}
	}
	return append(parts, s[start:])
}

func parseCondition(text string) (Condition, error) {
	c := Condition{text: text, all: true}
	name, rest := text, ""
	if i := strings.IndexAny(text, "{[<>="); i >= 0 {
		name, rest = strings.TrimSpace(text[:i]), text[i:]
	}
	var err error
	if c.figure, err = findFigure(name); err != nil {
		return c, err
	}
	if rest, err = c.parseWork(rest); err != nil {
		return c, err
	}
	if phase, found := strings.CutPrefix(rest, "["); found {
		c.all = false
		var closed bool
		c.phase, rest, closed = strings.Cut(phase, "]")
		if !closed || c.phase == "" {
			return c, errors.New("write a prefix of the phase's name in brackets, such as p99[before]<1ms")
		}
		if c.figure.phase == nil {
			return c, fmt.Errorf("%s is counted over the whole run: leave out %q", name, "["+c.phase+"]")
		}
		if strings.HasPrefix(rest, "{") {
			return c, errors.New("write the task before the phase, such as p95{pay}[before]<50ms")
		}
	}
	rest = strings.TrimSpace(rest)
	for _, op := range []string{"<=", ">=", "<", ">", "="} {
		if value, found := strings.CutPrefix(rest, op); found {
			c.op = op
			return c, c.parseLimit(strings.TrimSpace(value))
		}
	}
	return c, errors.New("there is no comparison: write <, <=, =, >= or > and a value, such as p99<5ms")
}

// parseWork takes the name of a workload in braces from the beginning of text, if it has one.
func (c *Condition) parseWork(text string) (rest string, err error) {
	inside, found := strings.CutPrefix(text, "{")
	if !found {
		return text, nil
	}
	name, rest, closed := strings.Cut(inside, "}")
	c.work = strings.TrimSpace(name)
	switch {
	case !closed || c.work == "":
		return "", errors.New("write the name of one task in braces, such as p95{pay}<50ms")
	case c.figure.name == "gap", c.figure.phase == nil && c.figure.name != figureRecovery:
		return "", fmt.Errorf("%s is measured over all tasks together: leave out %q", c.figure.name, "{"+name+"}")
	}
	return rest, nil
}

func (c *Condition) parseLimit(value string) error {
	switch c.figure.unit {
	case unitTime:
		d, err := parse.Duration(value)
		if err != nil || d < 0 {
			return fmt.Errorf("%s is a time: write it like 5ms or 1.5s", c.figure.name)
		}
		c.limit = float64(d) / nanosPerMicro
		return nil
	case unitRate:
		value = strings.TrimSuffix(value, "/s")
	}
	number, percent := strings.CutSuffix(value, "%")
	f, err := strconv.ParseFloat(number, 64)
	bad := err != nil || math.IsNaN(f) || math.IsInf(f, 0) || f < 0
	switch {
	case c.figure.name == "errors":
		if bad || (percent && f > 100) || (!percent && f != math.Trunc(f)) {
			return errors.New("errors is a number of calls or a share of them: write it like 10 or 0.01%")
		}
	case c.figure.unit == unitRate:
		if bad || percent {
			return errors.New("rate is in calls per second: write it like 5000")
		}
	case bad || percent || f != math.Trunc(f):
		return fmt.Errorf("%s is a number of calls: write it like 0", c.figure.name)
	}
	c.limit, c.share = f, percent
	if percent {
		c.limit = ofHundred(f)
	}
	return nil
}

// ofHundred converts a percentage to a fraction in exact decimal arithmetic, so that 0.07% equals 7
// of 10,000.  In floating point, 0.07/100 does not.
func ofHundred(percent float64) float64 {
	written, _ := new(big.Rat).SetString(strconv.FormatFloat(percent, 'f', -1, 64))
	share, _ := written.Quo(written, big.NewRat(100, 1)).Float64()
	return share
}

// NeedsLedger reports whether a condition is on twice, lost or phantom, and names the first.
func (s SLO) NeedsLedger() (name string, needs bool) {
	for _, c := range s {
		if c.figure.ledger != nil {
			return c.figure.name, true
		}
	}
	return "", false
}

// Judge checks a report against the SLO.  A condition fails if its value is unknown, as for the
// latency of a phase without calls, a phase that does not exist, or a ledger that could not be read
// to its end.  If a condition covers several phases, the result has the value and the name of the
// worst.  "during" covers the whole span of a fault, also where a later fault has given its name to the
// phase, and its latency and errors include the [Stragglers].
func (s SLO) Judge(r *Report) []Check {
	checks := make([]Check, 0, len(s))
	for _, c := range s {
		got, ok := c.evaluateSLO(r)
		checks = append(checks, Check{Want: c.text, Got: got, OK: ok})
	}
	return checks
}

func (c Condition) evaluateSLO(r *Report) (got string, ok bool) {
	if c.work != "" {
		whole := r
		r = whole.ofWork(c.work)
		if r == nil {
			return "there is no such task or workload", false
		}
		if c.figure.name == figureRecovery {
			r = whole.recoveryOfWork(c.work)
		}
	}
	switch {
	case c.figure.ledger != nil:
		return c.evaluateLedger(r.Ledger)
	case c.figure.run != nil:
		v, unknown := c.figure.run(r)
		if unknown != "" {
			return unknown, false
		}
		return c.format(v), c.holds(v)
	case c.all:
		got, _, ok := c.evaluatePhase(r.Total)
		return got, ok
	}
	phases, err := c.phasesOf(r)
	if err != nil {
		return err.Error(), false
	}
	var worst float64
	for _, p := range phases {
		text, excess, holds := c.evaluatePhase(p)
		if got == "" || excess > worst {
			got, worst, ok = text+" in "+p.Name, excess, holds
		}
	}
	if got == "" {
		return "no phase name has this prefix: there are " + phaseNames(r), false
	}
	return got, ok
}

// CheckWorks returns an error for each condition on a workload or task that is not among those named.
func (s SLO) CheckWorks(names []string) error {
	var errs []error
	for _, c := range s {
		if c.work != "" && !slices.Contains(names, c.work) {
			errs = append(errs, fmt.Errorf("SLO has %q: there is no task or workload %s: there are %s", c, c.work, strings.Join(names, ", ")))
		}
	}
	return errors.Join(errs...)
}

func phaseNames(r *Report) string {
	var names []string
	for _, p := range r.Phases {
		names = append(names, strconv.Quote(p.Name))
	}
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// evaluatePhase evaluates the condition on one phase.  excess ranks phases: higher is worse, and it is
// above 0 only if the condition fails.
func (c Condition) evaluatePhase(p Phase) (got string, excess float64, ok bool) {
	v, known := c.figure.phase(p)
	switch {
	case !known && p.ended() == 0:
		return "no call ended", math.Inf(1), false
	case !known:
		return "no successful call", math.Inf(1), false
	}
	if c.share {
		v /= float64(p.ended())
	}
	switch c.op {
	case "<", "<=":
		excess = v - c.limit
	case ">", ">=":
		excess = c.limit - v
	default:
		excess = math.Abs(v - c.limit)
	}
	return c.format(v), excess, c.holds(v)
}

func (c Condition) evaluateLedger(l *Ledger) (got string, ok bool) {
	if l == nil {
		return "no ledger", false
	}
	n := c.figure.ledger(l)
	if !l.Complete {
		return formatInt(n) + ", but not every ledger could be read to its end", false
	}
	return formatInt(n), c.holds(float64(n))
}

func (c Condition) holds(v float64) bool {
	switch c.op {
	case "<":
		return v < c.limit
	case "<=":
		return v <= c.limit
	case ">":
		return v > c.limit
	case ">=":
		return v >= c.limit
	}
	return v == c.limit
}

func (c Condition) format(v float64) string {
	switch {
	case c.share:
		return formatShare(v)
	case c.figure.unit == unitTime:
		return formatMicros(v)
	case c.figure.unit == unitRate:
		return formatRate(v) + "/s"
	}
	return formatInt(int64(v))
}
