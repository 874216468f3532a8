package console

import (
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// callsOf returns calls that took so long.
func callsOf(took ...time.Duration) (c Calls) {
	for _, d := range took {
		i := 0
		for i < len(Bounds) && d > Bounds[i] {
			i++
		}
		c.Took[i]++
		c.Count++
	}
	return c
}

func TestQuantile(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, row := range map[string]struct {
		calls Calls
		q     float64
		want  time.Duration
	}{
		"none":                      {Calls{}, .5, 0},
		"one":                       {callsOf(3 * ms), .5, 3750 * time.Microsecond}, // in the middle of 2.5 and 5 ms
		"the slow one of a hundred": {callsOf(append(make([]time.Duration, 98), 400*ms, 400*ms)...), .99, 375 * ms},
		"the others":                {callsOf(append(make([]time.Duration, 98), 400*ms, 400*ms)...), .98, 100 * time.Microsecond},
		"slower than all bounds":    {callsOf(time.Hour), .5, 10 * time.Second},
	} {
		if got, ok := row.calls.quantile(row.q); got != row.want || ok != (row.calls.Count > 0) {
			t.Errorf("%s: got %v, want %v", name, got, row.want)
		}
	}
}

// TestRecorder counts a hundred calls a second, with a pause in which one takes a second, for
// longer than there is room for samples.
func TestRecorder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var r recorder
		var total Traffic
		total.Methods = []MethodCalls{{Object: "bank", Method: "pay"}, {Object: "bank", Method: "never"}}
		for i := range maxSamples + 500 {
			second := callsOf(make([]time.Duration, 100)...)
			if i == maxSamples+490 {
				second = callsOf(900 * time.Millisecond)
				second.Failed = 1
			}
			total.Answered.add(&second)
			next := total
			next.Methods = []MethodCalls{total.Methods[0], total.Methods[1]}
			next.Methods[0].Count, next.Methods[0].Time = total.Answered.Count, time.Duration(total.Answered.Count)*time.Millisecond
			next.Connections = 7
			r.take(time.Now(), next)
			time.Sleep(time.Second)
		}
		if len(r.samples) != maxSamples {
			t.Errorf("got %d samples, want %d", len(r.samples), maxSamples)
		}
		if calls, connections := r.now(); calls != 100 || connections != 7 {
			t.Errorf("now: got %v calls a second and %d connections, want 100 and 7", calls, connections)
		}
		for _, length := range []time.Duration{5 * time.Minute, span} {
			b := r.bins(time.Now(), length)
			var all Calls
			for i := range b.answered {
				all.add(&b.answered[i])
			}
			missing := length.Seconds()*100 - float64(all.Count)
			if all.Failed != 1 || missing < 99 || missing > 99+100*2*b.step.Seconds() {
				t.Errorf("%v: got %d calls of which %d failed", length, all.Count, all.Failed)
			}
			rates, latencies := b.rates(), b.latencies("", b.answered)
			if rates.Grid[0].Label != "100" || len(rates.Lines) != 3 || latencies.Grid[0].Label != "1.0 s" {
				t.Errorf("%v: got scales %+v and %+v", length, rates.Grid, latencies.Grid)
			}
			for _, l := range slices.Concat(rates.Lines, latencies.Lines) {
				if l.Path == "" || strings.ContainsAny(l.Path, "NI") { // NaN, Inf
					t.Errorf("%v: the line of %s is %q", length, l.Label, l.Path)
				}
			}
			if b.latencies("", b.passed) != nil {
				t.Errorf("%v: got a chart of no calls", length)
			}
		}
		busiest, since := r.busiest()
		if len(busiest) != 1 || busiest[0].Method != "pay" || math.Abs(busiest[0].Calls-98.5) > 1 || busiest[0].Mean != time.Millisecond ||
			time.Since(since) < busyFor || time.Since(since) > busyFor+2*busyEvery {
			t.Errorf("busiest since %v: got %+v", since, busiest)
		}
	})
}

func TestTexts(t *testing.T) {
	t.Parallel()
	for _, row := range [][2]string{
		{number(0), "0"}, {number(999), "999"}, {number(1000), "1,000"}, {number(uint64(1234567)), "1,234,567"}, {number(-1000), "-1,000"},
		{size(999), "999 B"}, {size(1000), "1.0 kB"}, {size(int64(9_960_000)), "10 MB"}, {size(uint64(82e9)), "82 GB"}, {size(int64(5e15)), "5000 TB"},
		{rate(0), "0"}, {rate(.5), "0.5"}, {rate(9.96), "10"}, {rate(12345.6), "12,346"},
		{duration(250 * time.Microsecond), "0.25 ms"}, {duration(20 * time.Millisecond), "20 ms"}, {duration(1500 * time.Millisecond), "1.5 s"},
		{duration(90 * time.Second), "90 s"}, {duration(time.Hour), "60 min"}, {duration(30 * time.Hour), "30 hours"}, {duration(72 * time.Hour), "3 days"},
		{display.GroupedCount(1, "name"), "1 name"}, {display.GroupedCount(2000, "name"), "2,000 names"},
		{string(commands(`Try "pyro-cluster x <y>" & wait`)), "Try <code>pyro-cluster x &lt;y&gt;</code> &amp; wait"},
	} {
		if row[0] != row[1] {
			t.Errorf("got %q, want %q", row[0], row[1])
		}
	}
}
