package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"golang.org/x/term"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/outlet"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest"
)

const (
	liveEvery  = time.Second // interval between lines if there is no terminal
	liveFaults = 6           // number of recent faults shown in a terminal
	liveRates  = 60          // number of recent intervals in the sparkline
)

// live shows the progress of a run: as a block that is redrawn in a terminal, and as lines elsewhere.
type live struct {
	out      io.Writer
	terminal *os.File // the terminal that out writes to, unescaped; nil if there is none
	flush    func()
	length   time.Duration
	// transient is for a series of runs: a stage erases the block, and without a terminal only stages
	// are printed.
	transient bool

	mu     sync.Mutex // protects what follows
	drawn  int        // lines of the block in the terminal
	phase  string
	at     time.Duration
	shown  time.Duration // when the last line was printed
	sum    figures       // totals since the last line
	failed int64         // failures since the start, so that a single one stays visible
	last   string        // the latest status line, kept for redrawing the terminal
	rates  []float64
	faults []string
}

// figures are the totals of one or more intervals.
type figures struct {
	length  float64 // seconds
	good    int64
	latency *hdrhistogram.PackedHistogram // nil: no call succeeded or timed out
}

func (f *figures) add(i report.Interval) {
	f.length += i.To - i.From
	f.good += i.Good
	h, err := i.Latency.Decode() // this program has encoded the histogram itself
	switch {
	case err != nil || h == nil:
	case f.latency == nil:
		f.latency = h
	default:
		f.latency.Merge(h)
	}
}

var _ loadtest.Progress = (*live)(nil)

// newLive returns a view on the program's standard error.  It calls abandon if that is a pipe whose reader
// has ended.  The caller calls end.
func newLive(stderr io.Writer, cfg *loadtest.Config, abandon context.CancelCauseFunc) *live {
	stream := stderr
	if o, ok := stderr.(*outlet.Outlet); ok {
		stream = o.Stream()
	}
	f, ok := escape.Raw(stream).(*os.File)
	if !ok {
		return &live{out: stderr, flush: func() {}, length: cfg.Length()}
	}
	if !term.IsTerminal(int(f.Fd())) {
		out := outlet.Start(watchedPipe{f, abandon}) // stderr hides the errors of its writes
		return &live{out: out, flush: out.Close, length: cfg.Length()}
	}
	// stderr would escape the cursor movements.  A separate asynchronous writer keeps a stalled
	// terminal (Ctrl-S) from blocking the run.
	out := outlet.Start(f)
	return &live{out: out, terminal: f, flush: out.Close, length: cfg.Length()}
}

// Stage implements [loadtest.Progress].
func (l *live) Stage(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.transient && l.drawn > 0 {
		fmt.Fprintf(l.out, "\x1b[%dA\x1b[J", l.drawn) // move the cursor up, and erase everything below
		l.failed, l.rates, l.faults = 0, nil, nil
	}
	l.say("%s", text)
}

// Baseline implements [loadtest.Progress].
func (l *live) Baseline(b report.Baseline) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.say("baseline %s: %.0f/s, p50 %v, p99 %v", b.Name, b.Rate, micros(b.Latency.P50), micros(b.Latency.P99))
}

// Fault implements [loadtest.Progress].
func (l *live) Fault(e fault.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := faultText(e)
	if l.terminal == nil {
		if !l.transient {
			l.say("%s", text)
		}
		return
	}
	l.faults = append(l.faults, strings.ReplaceAll(text, "\n", "; "))
	l.faults = l.faults[max(0, len(l.faults)-liveFaults):]
	l.draw()
}

func faultText(e fault.Event) string {
	if e.Err != nil {
		return loadtest.WithoutLogs(e.Err.Error())
	}
	if e.Spec.Kind.IsRolling() {
		return fmt.Sprintf("fault %s has replaced %s in %.1f s", e.Spec, strings.Join(e.Targets, ", "), e.Took.Seconds())
	}
	done := "injected into"
	if e.Healed {
		done = "healed on"
	}
	return fmt.Sprintf("fault %s %s %s", e.Spec, done, strings.Join(e.Targets, ", "))
}

// Interval implements [loadtest.Progress].
func (l *live) Interval(i report.Interval, phase string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at, l.phase = seconds(i.To), phase
	l.sum.add(i)
	l.failed += i.Failed()
	l.rates = append(l.rates, i.Rate)
	l.rates = l.rates[max(0, len(l.rates)-liveRates):]
	if l.terminal != nil {
		l.last, l.sum = l.line(), figures{}
		l.draw()
	} else if !l.transient && l.at-l.shown >= liveEvery {
		l.say("%s", l.line())
		l.shown, l.sum = l.at, figures{}
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func micros(us float64) time.Duration {
	d := time.Duration(us * float64(time.Microsecond))
	switch {
	case d < time.Millisecond:
		return d.Round(time.Microsecond)
	case d < time.Second:
		return d.Round(10 * time.Microsecond)
	}
	return d.Round(10 * time.Millisecond)
}

// line formats the status as one line, or as two in a terminal, where one could be too long.
func (l *live) line() string {
	separator := "  "
	if l.terminal != nil {
		separator = "\n"
	}
	phase := l.phase
	if l.at > l.length+liveEvery {
		phase = "draining the backlog"
	}
	lat := report.LatencyOf(l.sum.latency, false)
	per := 1 / max(l.sum.length, 1e-9)
	return fmt.Sprintf("%5.1f of %.0f s  %-28s%s%9.0f/s  p50 %-9v p99 %-9v max %-9v failed so far %d",
		l.at.Seconds(), l.length.Seconds(), phase, separator,
		float64(l.sum.good)*per, micros(lat.P50), micros(lat.P99), micros(lat.Max), l.failed)
}

// draw replaces the block in the terminal.
func (l *live) draw() {
	lines := append(strings.Split(l.last, "\n"), sparkline(l.rates))
	lines = append(lines, l.faults...)
	width := 80
	if w, _, err := term.GetSize(int(l.terminal.Fd())); err == nil && w > 0 {
		width = w
	}
	var b strings.Builder
	if l.drawn > 0 {
		fmt.Fprintf(&b, "\x1b[%dA", l.drawn) // move the cursor up
	}
	for _, line := range lines {
		fmt.Fprintf(&b, "\r%s\x1b[K\n", cut(escape.Line(line), width-1)) // \x1b[K erases the rest of the old line
	}
	l.drawn = len(lines)
	io.WriteString(l.out, b.String())
}

// cut shortens a line to what a terminal shows without wrapping.
func cut(line string, width int) string {
	runes := []rune(line)
	return string(runes[:min(len(runes), max(width, 0))])
}

// say prints a permanent line below the current block.
func (l *live) say(format string, args ...any) {
	l.drawn = 0
	fmt.Fprintln(l.out, escape.Line(fmt.Sprintf(format, args...)))
}

// end writes what is still queued, so that the report comes after it.
func (l *live) end() { l.flush() }

// sparkline plots values in one line.
func sparkline(values []float64) string {
	const bars = "▁▂▃▄▅▆▇█"
	top := 0.0
	for _, v := range values {
		top = max(top, v)
	}
	var b strings.Builder
	for _, v := range values {
		i := 0
		if top > 0 {
			i = int(v / top * 7)
		}
		b.WriteString(string([]rune(bars)[i]))
	}
	return b.String()
}
