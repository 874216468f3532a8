package report

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"
)

// twoGenerators are runs against one target at the same time.
func twoGenerators() (a, b *Report) {
	a, b = short(1).report(), short(2).report()
	a.Run, b.Run = "000000000000000a", "000000000000000b"
	b.Started = a.Started.Add(20 * time.Millisecond)
	a.Ledger, b.Ledger = &Ledger{Complete: true}, &Ledger{Complete: true}
	a.Ledger.Calls, b.Ledger.Calls, b.Ledger.Twice = 100, 50, 2
	return a, b
}

// short is a run with a fault and failed calls.
func short(seed uint64) simulation {
	return simulation{
		seed: seed, rate: 200, interval: 0.5,
		stages: []stage{{name: "before", length: 5}, {name: "during kill:replica", length: 3, failing: 0.1}, {name: "after kill:replica", length: 4}},
		faults: []Fault{{Spec: "kill:replica@5s+2s", Round: 1, Targets: []string{"replica2"}, At: 5, Healed: 7}},
	}
}

// TestMerge: what is added is exact, and quantiles are those of all calls.
func TestMerge(t *testing.T) {
	t.Parallel()
	a, b := twoGenerators()
	sum, err := Merge(a, b)
	if err != nil {
		t.Fatal(err)
	}
	all, err := a.Total.Latency.Decode()
	if err != nil {
		t.Fatal(err)
	}
	other, err := b.Total.Latency.Decode()
	if err != nil {
		t.Fatal(err)
	}
	all.Merge(other)
	if got, want := sum.Total.Latency, LatencyOf(all, true); got != want {
		t.Errorf("latency: got p50 %v p99 %v of %d, want p50 %v p99 %v of %d", got.P50, got.P99, got.Count, want.P50, want.P99, want.Count)
	}
	if got, want := sum.Total.Good, a.Total.Good+b.Total.Good; got != want {
		t.Errorf("successful calls: got %d, want %d", got, want)
	}
	if got, want := sum.Total.Failed(), a.Total.Failed()+b.Total.Failed(); got != want || want == 0 {
		t.Errorf("failed calls: got %d, want %d and some", got, want)
	}
	if got, want := sum.Phases[1].Rate, a.Phases[1].Rate+b.Phases[1].Rate; got != want {
		t.Errorf("rate of a phase: got %v, want %v", got, want)
	}
	if got, want := sum.Total.GapMS, max(a.Total.GapMS, b.Total.GapMS); got != want {
		t.Errorf("longest gap: got %v, want %v", got, want)
	}
	var intervals int64
	for _, i := range sum.Intervals {
		intervals += i.Good
	}
	if intervals != sum.Total.Good {
		t.Errorf("intervals have %d successful calls, the sum %d", intervals, sum.Total.Good)
	}
	if l := sum.Ledger; l == nil || l.Calls != 150 || l.Twice != 2 || !l.Complete {
		t.Errorf("ledger: got %+v", l)
	}
	if sum.Load.Generators != 2 || sum.Load.Callers != a.Load.Callers+b.Load.Callers || len(sum.Faults) != len(a.Faults) {
		t.Errorf("got %d generators, %d callers, %d faults", sum.Load.Generators, sum.Load.Callers, len(sum.Faults))
	}
	var file, text bytes.Buffer
	if err := sum.Write(&file); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(&file); err != nil {
		t.Errorf("the sum cannot be read back: %v", err)
	}
	if err := sum.WriteText(&text); err != nil {
		t.Error(err)
	}
}

// TestMergeLeavesItsReports: the reports are still what they were.
func TestMergeLeavesItsReports(t *testing.T) {
	t.Parallel()
	a, b := twoGenerators()
	var before, after bytes.Buffer
	if err := a.Write(&before); err != nil {
		t.Fatal(err)
	}
	if _, err := Merge(a, b); err != nil {
		t.Fatal(err)
	}
	if err := a.Write(&after); err != nil || !bytes.Equal(before.Bytes(), after.Bytes()) {
		t.Errorf("the first report changed (%v)", err)
	}
}

func TestMergeIncompleteLedger(t *testing.T) {
	t.Parallel()
	a, b := twoGenerators()
	b.Ledger.Complete = false
	sum, err := Merge(a, b)
	if err != nil || sum.Ledger == nil || sum.Ledger.Complete {
		t.Errorf("one incomplete ledger: got %+v, %v, want that the sum is not complete either", sum.Ledger, err)
	}
	b.Ledger = nil
	if sum, err = Merge(a, b); err != nil || sum.Ledger != nil || !strings.Contains(strings.Join(sum.Problems, ";"), "no ledger") {
		t.Errorf("one ledger of two: got %+v, %v, %q, want none, and why", sum.Ledger, err, sum.Problems)
	}
}

func TestMergeRefuses(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		change func(r *Report)
		want   string
	}{
		{"the same run", func(r *Report) { r.Run = "000000000000000a" }, "given twice"},
		{"another target", func(r *Report) { r.Target.Name = "other" }, "target is"},
		{"other works", func(r *Report) { r.Load.Works = []string{"other"} }, "workload is"},
		{"other clients", func(r *Report) { r.Load.Clients = []string{"python-asyncio"} }, "clients is"},
		{"another contract", func(r *Report) { r.Load.Contract = "read-only" }, "contract is"},
		{"other phases", func(r *Report) { r.Phases[1].Name = "during something else" }, "phases is"},
		{"another time", func(r *Report) { r.Started = r.Started.Add(time.Hour) }, "same time"},
		{"no histogram", func(r *Report) { r.Total.Latency.Histogram = "" }, "histogram"},
	} {
		a, b := twoGenerators()
		test.change(b)
		if _, err := Merge(a, b); err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want one line with %q", test.name, err, test.want)
		}
	}
	if _, err := Merge(); err == nil {
		t.Error("nothing to merge: got no error")
	}
}

// TestMergeFollowsTheInjector: generators that only made load get the phases of the one with the faults.
func TestMergeFollowsTheInjector(t *testing.T) {
	t.Parallel()
	injector, _ := twoGenerators()
	injector.SLO = []Check{{Want: "errors[before]=0", OK: true}, {Want: "errors[during]<7%"}}
	plain := simulation{seed: 2, rate: 200, interval: 0.5, stages: []stage{{name: "run", length: 12}}}.report()
	plain.Started, plain.Run = injector.Started, "000000000000000b"
	plain.OK, plain.SLO = true, nil
	sum, err := Merge(plain, injector)
	if err != nil {
		t.Fatal(err)
	}
	var good int64
	for i, p := range sum.Phases {
		good += p.Good
		if own := injector.Phases[i]; p.Name != own.Name || p.Rate-own.Rate < 190 || p.Rate-own.Rate > 210 {
			t.Errorf("%s has %.0f/s, and the injector's %s has %.0f/s: want 200/s more", p.Name, p.Rate, own.Name, own.Rate)
		}
	}
	if good != plain.Total.Good+injector.Total.Good || len(plain.Phases) != 1 {
		t.Errorf("the phases have %d of %d calls, and the input has %d phases", good, sum.Total.Good, len(plain.Phases))
	}
	if len(sum.SLO) != 2 || !sum.SLO[1].OK {
		t.Errorf("a tenth of one generator's calls is a twentieth of all, but the SLO is %+v", sum.SLO)
	}
}

func TestMergeAlignsTheGenerators(t *testing.T) {
	t.Parallel()
	for _, offset := range []float64{-4, 0, 3} {
		injector := simulation{
			seed: 1, rate: 100, interval: 0.5,
			stages: []stage{{name: "before", length: 5}, {name: "during kill:shop", length: 1, failing: 0.5}, {name: "after kill:shop", length: 6}},
			faults: []Fault{{Spec: "kill:shop@5s", Round: 1, At: 5, Healed: -1, Settled: 6}},
		}.report()
		other := simulation{
			seed: 2, rate: 300, interval: 0.5,
			stages: []stage{{length: 5 - offset}, {length: 1, failing: 0.5}, {length: 6 + offset}},
		}.report()
		injector.Load.SettleS = 3 // the early end of the other load must not pass for an effect of the fault
		injector.RecordingStarted = injector.Started.Add(time.Minute)
		other.RecordingStarted = injector.RecordingStarted.Add(time.Duration(offset * float64(time.Second)))
		sum, err := Merge(other, injector)
		if err != nil {
			t.Fatal(err)
		}
		for _, check := range judged(t, sum, "errors[before]=0,errors[after]=0,recovery<2s,rate[before]<410,rate[after]>390") {
			if !check.OK {
				t.Errorf("offset %v: got %+v", offset, check)
			}
		}
		var calls int64
		for _, v := range sum.Intervals {
			calls += v.ended()
			if v.Rate > 450 {
				t.Errorf("offset %v: the rate at %v s is %v", offset, v.From, v.Rate)
			}
		}
		if calls != sum.Total.ended() || (len(sum.Problems) > 0) != (offset != 0) {
			t.Errorf("offset %v: the intervals have %d of %d calls, with the problems %q", offset, calls, sum.Total.ended(), sum.Problems)
		}
	}
}

// The intervals of a generator without faults do not end with the phases, nor do its steps.
func TestMergeOfALateGenerator(t *testing.T) {
	t.Parallel()
	const faultAt, faultEnd, stepAt = 6, 8, 9
	generator := func(start, rate float64) *Report {
		r := &Report{Schema: Schema, OK: true, Phases: []Phase{{To: 20}}, Total: Phase{To: 20}}
		r.Load = Load{DurationS: 20, SettleS: 2, Steps: []Step{{rate, stepAt}, {10 * rate, 20 - stepAt}}}
		r.RecordingStarted = time.UnixMilli(int64(1e6 + 1e3*start))
		for at := 0.0; at < 20; at++ {
			v := Interval{From: at, To: at + 1, Rate: *r.Load.asked(at)}
			if start+v.To > faultAt && start+v.From < faultEnd {
				v.Counts = withFailures(1)
			}
			v.Good = int64(v.Rate)
			r.Intervals = append(r.Intervals, v)
		}
		return r
	}
	injector := generator(0, 10)
	injector.Faults = []Fault{{Spec: "kill:shop@6s", At: faultAt, Healed: faultEnd, Settled: faultEnd}}
	injector.Phases = []Phase{{Name: "before", To: faultAt}, {Name: "during kill:shop", From: faultAt, To: faultEnd}, {Name: "after kill:shop", From: faultEnd, To: 20}}
	for i, v := range injector.Intervals {
		injector.Intervals[i].Phase = slices.IndexFunc(injector.Phases, func(p Phase) bool { return v.To <= p.To })
	}
	for _, offset := range []float64{0.3, 0.7, 2.6} {
		sum, err := Merge(injector, generator(offset, 30))
		if err != nil {
			t.Fatal(err)
		}
		for _, check := range judged(t, sum, "errors[before]=0,errors[after]=0,recovery=2s") {
			if !check.OK {
				t.Errorf("offset %v: got %+v", offset, check)
			}
		}
	}
}
