package report

import (
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

//go:embed assets/*.html.tmpl assets/page.css assets/page.js assets/uPlot.iife.min.js assets/uPlot.min.css assets/LICENSE.uPlot
var assets embed.FS

// pageParts are what all pages have in common.
type pageParts struct {
	template *template.Template
	style    template.CSS
	script   template.JS
	// policy is a page's Content-Security-Policy.  It allows only the embedded script, and no
	// external resources.
	policy string
}

var loadParts = sync.OnceValue(func() pageParts {
	// uPlot's license must accompany every copy of the library.
	script := "/*\n" + asset("LICENSE.uPlot") + "*/\n" + asset("uPlot.iife.min.js") + "\n" + asset("page.js")
	sum := sha256.Sum256([]byte(script))
	return pageParts{
		template: template.Must(template.New("page").Funcs(pageFuncs).ParseFS(assets, "assets/*.html.tmpl")),
		style:    template.CSS(asset("uPlot.min.css") + "\n" + asset("page.css")), //nolint:gosec // ours
		script:   template.JS(script),                                             //nolint:gosec // ours
		policy: "default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-" +
			base64.StdEncoding.EncodeToString(sum[:]) + "'",
	}
})

func asset(name string) string {
	b, err := assets.ReadFile("assets/" + name)
	if err != nil {
		panic(err) // the asset is embedded
	}
	return string(b)
}

// pageFuncs are the functions of the template.
var pageFuncs = template.FuncMap{
	"micros":      formatMicros,
	"millis":      formatMillis,
	"seconds":     formatSeconds,
	"rate":        formatRate,
	"int":         formatInt,
	"ratio":       formatRatio,
	"cells":       Latency.cells,
	"taskCells":   Work.taskCells,
	"gap":         Counts.gapCell,
	"firstGood":   Phase.firstGoodCell,
	"recovery":    Fault.recoveryCell,
	"unrecovered": isUnrecovered,
	"target":      (*Report).targetCell,
	"took":        Replacement.tookCell,
	"rareWorks":   (*Report).noteOnRareWorks,
	"byRate":      Search.byRate,
	"share":       formatShare,
	"number":      func(n int) int { return n + 1 },
	"join":        func(s []string) string { return strings.Join(s, ", ") },
	"date":        func(t time.Time) string { return t.Format("2006-01-02 15:04:05 MST") },
}

// frame is the data of the top and bottom of every page.
type frame struct {
	Style    template.CSS
	Code     template.JS
	Policy   string
	Title    string
	Headline string
	Verdict  string // ok, missed or plain: the class of the headline
	Facts    []fact
	Plots    any // data for page.js
}

func (p pageParts) frame(title, headline, verdict string) frame {
	return frame{Style: p.style, Code: p.script, Policy: p.policy, Title: title, Headline: headline, Verdict: verdict}
}

// write executes a template, and writes nothing if that fails.
func (p pageParts) write(w io.Writer, name string, data any) error {
	var b strings.Builder
	if err := p.template.ExecuteTemplate(&b, name, data); err != nil {
		return fmt.Errorf("report: write HTML: %w", err)
	}
	_, err := io.WriteString(w, strings.Map(withoutReordering, b.String()))
	return err
}

// withoutReordering replaces bidirectional control characters, with which a name or an error could
// reverse the text around it.
func withoutReordering(r rune) rune {
	if display.Reorders(r) {
		return unicode.ReplacementChar
	}
	return r
}

// page is the data of a run's page.
type page struct {
	*Report
	frame
	Tiles        []tile
	Kinds        []string // kinds of errors, the most frequent first
	Sum          Phase    // Total, named for display
	PlottedWorks []workPlots
}

// tile is a key figure.
type tile struct {
	Label, Value, Note string
	Bad                bool
}

// fact is a line of the environment.
type fact struct{ Name, Value string }

// WriteHTML writes one self-contained page: figures, plots, tables, and everything to repeat the
// run.  It needs no network; all text from the report is escaped.  A histogram that is damaged is
// an error, and nothing is written.
func (r *Report) WriteHTML(w io.Writer) error {
	if err := r.check(); err != nil {
		return fmt.Errorf("report: write HTML: %w", err)
	}
	plots, err := r.plots()
	if err != nil {
		return fmt.Errorf("report: write HTML: %w", err)
	}
	parts := loadParts()
	p := page{Report: r, frame: parts.frame(r.title(), r.headline(), r.verdict()), Tiles: r.tiles(), Kinds: errorKinds(r.Total.Counts), Sum: r.sum()}
	p.Facts, p.Plots, p.PlottedWorks = r.facts(), plots, plots.Works
	return parts.write(w, "page.html.tmpl", p)
}

func (r *Report) title() string {
	if r.Name != "" {
		return r.Name
	}
	if r.Script != nil {
		return r.Script.Path
	}
	return r.Target.Kind + " " + r.Target.Name
}

func (r *Report) verdict() string {
	switch {
	case !r.OK:
		return "missed"
	case len(r.SLO) == 0, r.Generator.Saturated, len(r.DroppedSLO) > 0:
		return "plain"
	}
	return "ok"
}

func (r *Report) tiles() []tile {
	t := r.Total
	latency := func(us float64) string {
		if t.Latency.Count == 0 {
			return "–"
		}
		return formatMicros(us)
	}
	failed := tile{Label: "failed calls", Value: formatInt(t.Failed())}
	if t.Failed() > 0 {
		failed.Bad, failed.Note = true, formatShare(float64(t.Failed())/float64(t.ended()))+" of all"
	}
	p99 := tile{Label: "p99 latency", Value: latency(t.Latency.P99)}
	if t.Latency.Count > 0 && t.Latency.Count < 100 {
		p99.Value, p99.Note = "–", "needs 100 calls"
	}
	tiles := []tile{
		{Label: "throughput", Value: formatRate(t.Rate) + "/s"},
		{Label: "p50 latency", Value: latency(t.Latency.P50)},
		p99,
		{Label: "max latency", Value: latency(t.Latency.Max)},
		{Label: "longest gap", Value: latency(t.GapMS * 1e3)},
		failed,
	}
	if f, ok := r.worstFault(); ok {
		recovery := tile{Label: "worst recovery", Value: f.recoveryCell(), Note: faultLabel(f)}
		if isUnrecovered(f) {
			recovery.Value, recovery.Bad = "never", true
		}
		tiles = append(tiles, recovery)
	}
	if a := r.Attempts; a != nil && a.Retries > 0 {
		tiles = append(tiles, tile{Label: "retries", Value: formatInt(a.Retries)})
	}
	if a := r.Attempts; a != nil && a.Hedges > 0 {
		tiles = append(tiles, tile{Label: "hedges", Value: formatInt(a.Hedges), Note: "hide slow members"})
	}
	if s := r.Script; s != nil {
		tiles = append(tiles, tile{Label: "wrong answers", Value: formatInt(s.wrongCount()), Bad: s.wrongCount() > 0})
	}
	if l := r.Ledger; l != nil {
		tiles = append(tiles,
			tile{Label: "ran twice", Value: formatInt(l.Twice), Bad: l.Twice > 0}, tile{Label: "lost", Value: formatInt(l.Lost), Bad: l.Lost > 0})
	}
	return tiles
}

// worstFault returns the fault with the longest recovery time, or false if none was measured.
func (r *Report) worstFault() (Fault, bool) {
	measured := slices.DeleteFunc(slices.Clone(r.Faults), func(f Fault) bool { return f.RecoveryMS == nil })
	if len(measured) == 0 {
		return Fault{}, false
	}
	if i := slices.IndexFunc(measured, isUnrecovered); i >= 0 {
		return measured[i], true
	}
	return slices.MaxFunc(measured, func(a, b Fault) int { return cmp.Compare(*a.RecoveryMS, *b.RecoveryMS) }), true
}

func isUnrecovered(f Fault) bool { return f.RecoveryMS != nil && *f.RecoveryMS < 0 }

// faultLabel returns a fault without its times.
func faultLabel(f Fault) string {
	what, _, _ := strings.Cut(f.Spec, "@")
	return what
}

func (r *Report) facts() []fact {
	e := r.Environment
	unledgered := ""
	if r.Ledger == nil && r.Script == nil {
		unledgered = "The target has no ledger, so duplicated and lost calls are not counted."
	}
	facts := []fact{
		{"command", shellCommand(r.Command)},
		{"seed", fmt.Sprint(r.Load.Seed)},
		{"started", r.Started.Format("2006-01-02 15:04:05 MST")},
		{"target", r.Target.describe()},
		{"members", strings.Join(r.Target.Members, ", ")},
		{"load", r.Load.describe()},
		{"generator", r.Generator.describe(r.Load.Mode)},
		{"attempts", r.describeAttempts()},
		{"ledger", unledgered},
		{"machine", machine(e)},
		{"system", strings.TrimSpace(e.OS + " " + e.Kernel)},
		{"versions", versions(e)},
	}
	kept := facts[:0]
	for _, f := range facts {
		if f.Value != "" {
			kept = append(kept, f)
		}
	}
	return kept
}

func machine(e Environment) string {
	text := strings.TrimSpace(e.CPU + " " + e.Arch)
	if e.CPUs > 0 {
		text += ", " + display.GroupedCount(e.CPUs, "CPU")
	}
	return strings.TrimPrefix(text, ", ")
}

func versions(e Environment) string {
	var v []string
	for _, p := range []fact{{"pyro-cluster", e.Version}, {"", e.Go}, {"", e.Python}} {
		if p.Value != "" {
			v = append(v, strings.TrimSpace(p.Name+" "+p.Value))
		}
	}
	return strings.Join(v, ", ")
}

// shellCommand quotes a command line for the shell.
func shellCommand(args []string) string {
	var quoted []string
	for _, a := range args {
		if a == "" || strings.ContainsFunc(a, func(c rune) bool { return !strings.ContainsRune(shellSafe, c) }) {
			a = "'" + strings.ReplaceAll(a, "'", `'\''`) + "'"
		}
		quoted = append(quoted, a)
	}
	return strings.Join(quoted, " ")
}

const shellSafe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_=+:,./@%"
