package loadtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// The tests in this file calibrate the load tester in simulated time, against servers whose truth follows
// from their parameters.  With -v they log each error.

// model is a server with a FIFO queue.
type model struct {
	service time.Duration
	workers int
	spread  float64 // service times are uniform within this fraction of their mean
	failing float64 // share of the calls that raise, after their service time
	rare    float64 // share of the calls that take tail instead
	tail    time.Duration
	seed    uint64

	outageAt, outage time.Duration // since the start of recording
	refuses          bool          // in the outage calls fail; otherwise they wait for its end
	crawls           bool          // in the outage all calls take tail
	sheds            time.Duration // it refuses calls that would take longer; 0: none
}

func (m model) capacity() float64 { return float64(m.workers) / m.service.Seconds() }

// serving is a running model.
type serving struct {
	model
	start time.Time // when recording starts

	mu   sync.Mutex // protects what follows
	rng  *rand.Rand
	free []time.Time // when each worker is free
}

var errModel = errors.New("the model fails")

func (s *serving) Call(context.Context, string, any, ...any) error {
	done, err := s.admit(time.Now())
	time.Sleep(time.Until(done))
	return err
}

// admit returns when and how a call ends.
func (s *serving) admit(now time.Time) (time.Time, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	worker := slices.Index(s.free, slices.MinFunc(s.free, time.Time.Compare))
	begin := slices.MaxFunc([]time.Time{now, s.free[worker]}, time.Time.Compare)
	since := begin.Sub(s.start) - s.outageAt
	out := since >= 0 && since < s.outage
	if out && !s.crawls {
		if s.refuses {
			return begin.Add(s.service / 4), errModel
		}
		begin = s.start.Add(s.outageAt + s.outage)
	}
	done := begin.Add(time.Duration(float64(s.service) * (1 + s.spread*(2*s.rng.Float64()-1))))
	if out && s.crawls || s.rare > 0 && s.rng.Float64() < s.rare {
		done = begin.Add(s.tail)
	}
	if s.sheds > 0 && done.Sub(now) > s.sheds {
		return now, errModel
	}
	s.free[worker] = done
	if s.rng.Float64() < s.failing {
		return done, errModel
	}
	return done, nil
}

// run is a whole run against the model, from the load to the verdict.  If cfg has a fault, the model's
// outage stands for it.
func (m model) run(t *testing.T, cfg Config) (r *run, rep *report.Report) {
	synctest.Test(t, func(t *testing.T) {
		faulty := len(cfg.faults) > 0
		if cfg.faults = nil; !faulty {
			m.outage = 0
		}
		s := &serving{model: m, start: time.Now().Add(cfg.Warmup), rng: rand.New(rand.NewPCG(1, 1+m.seed)), free: make([]time.Time, m.workers)}
		r = newRun(&cfg, withoutStages{&notes{t: t}})
		r.target = new(target)
		measured, err := r.measure(t.Context(), endpoints{object: s, args: cfg.args})
		if err != nil {
			t.Fatal(err)
		}
		if faulty {
			r.faults = []report.Fault{{At: m.outageAt.Seconds(), Healed: (m.outageAt + m.outage).Seconds()}}
		}
		rep = r.report(t.Context(), measured, nil)
		r.evaluate(t.Context(), rep)
	})
	return r, rep
}

// modelConfig is the default configuration, with an open loop unless rate is 0.
func modelConfig(t *testing.T, rate float64, change func(s *Settings)) Config {
	t.Helper()
	s := Defaults()
	s.Call, s.Interval = "PYRO:model@127.0.0.1:1 work", time.Minute // intervals take most of a simulation's time
	if rate > 0 {
		s.Rate = fmt.Sprint(rate)
	}
	change(&s)
	cfg, err := s.Config(asText)
	if err != nil {
		t.Fatal(err)
	}
	return *cfg
}

// scaled makes the times of a run multiples of the service time.
func (m model) scaled(s *Settings, warmup, duration time.Duration) {
	s.Warmup, s.Duration, s.Settle, s.Drain = warmup*m.service, duration*m.service, 10*m.service, time.Hour
}

func within(t *testing.T, figure string, got, want, tolerance float64) {
	t.Helper()
	t.Logf("calibration: %s %+.2f%%", figure, 100*(got/want-1))
	if !(math.Abs(got/want-1) <= tolerance) {
		t.Errorf("%s: got %.6g, want %.6g within %g %%", figure, got, want, 100*tolerance)
	}
}

// eachModel runs a test for fast and slow servers, with one worker and many.
func eachModel(t *testing.T, test func(t *testing.T, m model)) {
	t.Parallel()
	for _, service := range []time.Duration{time.Millisecond, 100 * time.Millisecond, 2 * time.Second} {
		for _, workers := range []int{1, 16} {
			t.Run(fmt.Sprintf("%v on %d", service, workers), func(t *testing.T) {
				t.Parallel()
				test(t, model{service: service, workers: workers})
			})
		}
	}
}

func TestCalibrateSteady(t *testing.T) {
	eachModel(t, func(t *testing.T, m model) {
		micros := float64(m.service.Microseconds())
		// Saturated: by Little's law each caller waits for all others.
		_, rep := m.run(t, modelConfig(t, 0, func(s *Settings) { m.scaled(s, 20, 100) }))
		within(t, "throughput", rep.Total.Rate, m.capacity(), 0.05)
		within(t, "p50", rep.Total.Latency.P50, 64e6/m.capacity(), 0.05)
		within(t, "p99", rep.Total.Latency.P99, 64e6/m.capacity(), 0.05)

		// Without queueing, latency has the distribution of the service time.
		m.spread, m.failing = 0.5, 0.2
		for _, rate := range []float64{0, m.capacity() / 2} {
			_, rep := m.run(t, modelConfig(t, rate, func(s *Settings) {
				m.scaled(s, 2, time.Duration(16000/m.workers))
				s.Callers, s.Interval = m.workers, time.Hour
			}))
			if rate == 0 {
				rate = m.capacity()
			}
			within(t, "throughput", rep.Total.Rate, rate*(1-m.failing), 0.05)
			within(t, "errors", float64(rep.Total.Failed())/float64(rep.Total.Failed()+rep.Total.Good), m.failing, 0.05)
			within(t, "p50", rep.Total.Latency.P50, micros, 0.05)
			within(t, "p90", rep.Total.Latency.P90, micros*1.4, 0.05)
			within(t, "p99", rep.Total.Latency.P99, micros*1.49, 0.05)
			if !slices.Equal(rep.FailedBy, []string{"errors"}) { // no condition allows for them
				t.Errorf("%s loop: got the problems %q", rep.Load.Mode, rep.Problems)
			}
		}
	})
}

// With the default flags, latency may be most of the run.
func TestCalibrateDefaults(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		model
		rate, want float64
	}{
		{model{service: 100 * time.Millisecond, workers: 1}, 0, 10},
		{model{service: 100 * time.Millisecond, workers: 1}, 14, 10},
		{model{service: 1500 * time.Millisecond, workers: 64}, 0, 64 / 1.5},
		{model{service: 2 * time.Second, workers: 64}, 0, 32},
		{model{service: 2 * time.Second, workers: 64}, 20, 20},
		{model{service: time.Second, workers: 64, spread: 1}, 0, 64}, // the drain tapers off
		{model{service: time.Millisecond, workers: 1}, 1, 1},
	} {
		_, rep := test.run(t, modelConfig(t, test.rate, func(s *Settings) { s.Interval = time.Second }))
		within(t, "throughput", rep.Total.Rate, test.want, 0.05)
		within(t, "throughput", rep.Works[0].Rate, test.want, 0.05)
		for _, v := range rep.Intervals {
			if v.To <= rep.Load.DurationS && test.want >= 10 && v.Rate < test.want/2 {
				t.Errorf("%+v: %v calls/s from %v s on, where there was no outage", test, v.Rate, v.From)
			}
		}
	}
}

func TestCalibrateOutage(t *testing.T) {
	tier.Long(t)
	eachModel(t, func(t *testing.T, m model) {
		unit := max(m.service, 5*time.Millisecond) // an outage of 100 is well above the slack for noise
		m.outageAt, m.outage = 30*unit, 100*unit
		for _, test := range []struct {
			load     float64 // a share of the capacity; 0: a closed loop
			refuses  bool
			failing  float64
			recovery float64 // in outages
		}{
			{0, false, 0, 1},
			{0, true, 0, 1},
			{0.5, true, 0, 1},
			{0.5, true, 0.1, 1},
			{0.5, false, 0, 2}, // the backlog takes as long again
		} {
			m.refuses, m.failing = test.refuses, test.failing
			cfg := modelConfig(t, test.load*m.capacity(), func(s *Settings) {
				s.Callers, s.Warmup, s.Duration, s.Interval, s.Settle = m.workers, 2*unit, 260*unit, 3*unit, 10*unit
			})
			cfg.faults = make([]fault.Spec, 1)
			_, rep := m.run(t, cfg)
			within(t, "gap", rep.Total.GapMS, millis(m.outage), 0.05)
			within(t, "recovery", *rep.Faults[0].RecoveryMS, test.recovery*millis(m.outage), 0.05)
			var failedBy []string
			if test.refuses { // the model's outage has no phase that would excuse them
				failedBy = []string{"errors"}
			}
			if !slices.Equal(rep.FailedBy, failedBy) || len(rep.Problems) != len(failedBy) {
				t.Errorf("%+v: got the problems %q", test, rep.Problems)
			}
		}
	})
}

func TestSustained(t *testing.T) {
	t.Parallel()
	queue := model{service: 100 * time.Millisecond, workers: 1}
	stalled := func(at time.Duration) model {
		return model{service: 100 * time.Millisecond, workers: 8, outageAt: at, outage: 3 * time.Second}
	}
	for _, test := range []struct {
		name string
		model
		rate string
		want bool
	}{
		{"at the capacity", queue, "10", true},
		{"5 % above it", queue, "10.5", false},
		{"callers absorb the backlog", queue, "14", false},
		{"the last step is too high", queue, "5:10s,14:10s", false},
		{"the last of many steps is too high", queue, "5:6s,7:6s,8:6s,14:6s", false},
		{"the first step is too high", queue, "12:6s,2:20s", false},
		{"no step is too high", queue, "5:6s,7:6s,8:6s,10:6s", true},
		{"a slow server fills up", model{service: 2 * time.Second, workers: 64}, "20", true},
		{"noise", model{service: 2 * time.Second, workers: 64, spread: 1}, "5", true},
		{"a stall", stalled(6 * time.Second), "10", true},
		{"a stall at the end", stalled(8 * time.Second), "10", true},
	} {
		cfg := modelConfig(t, 0, func(s *Settings) { s.Rate, s.Warmup = test.rate, 0 })
		cfg.faults = make([]fault.Spec, 1)
		_, rep := test.run(t, cfg)
		if rep.Generator.Kept != test.want || rep.OK != test.want || strings.Contains(fmt.Sprint(rep.Problems), "backlog grew") == test.want {
			t.Errorf("%s: got %+v, %q", test.name, rep.Generator, rep.Problems)
		}
	}
}

// search is [FindCapacity] against the model.
func (m model) search(t *testing.T, cfg Config, opts CapacityOptions) *report.Capacity {
	t.Helper()
	if err := opts.Check(&cfg); err != nil {
		t.Fatal(err)
	}
	c := &capacitySearch{cfg: &cfg, progress: withoutStages{}, execute: func(cfg *Config) (*run, *report.Report, error) {
		r, rep := m.run(t, *cfg)
		return r, rep, nil
	}}
	result, err := c.find(opts)
	if err != nil || !result.OK {
		t.Fatalf("got %+v, %v", result, err)
	}
	return result
}

// The SLO is so loose that only the backlog limits the rate.
func TestCalibrateCapacity(t *testing.T) {
	eachModel(t, func(t *testing.T, m model) {
		m.spread, m.failing = 0.1, 0.1
		cfg := modelConfig(t, 0, func(s *Settings) { m.scaled(s, 20, 100); s.SLO, s.Interval = "p99<1h,errors<50%", time.Hour })
		within(t, "capacity", m.search(t, cfg, CapacityOptions{}).Searches[0].Rate, m.capacity(), 0.1)
	})
}

func TestSearchWithFaultsStaysBelowCapacity(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	m := model{service: 100 * time.Millisecond, workers: 4, outageAt: 2 * time.Second, outage: 2 * time.Second}
	for slo, want := range map[string]float64{"p99<1h": 40, "recovery<=4s": 20} {
		cfg := modelConfig(t, 0, func(s *Settings) { s.Callers, s.Interval = 1000, 500*time.Millisecond })
		cfg.faults = make([]fault.Spec, 1)
		cfg.slo, _ = report.ParseSLO(slo)
		got := m.search(t, cfg, CapacityOptions{}).Searches
		within(t, "capacity", got[1].Rate, want, 0.1)
		if got[1].Limit != report.LimitSLO || slices.ContainsFunc(got[1].Trials, func(v report.Trial) bool { return v.Rate > got[0].Rate }) {
			t.Errorf("%s: without faults %v calls/s, and with them %+v", slo, got[0].Rate, got[1])
		}
	}
}

// Beyond its capacity a server that sheds load stays level, and one that queues collapses.
func TestOverloadCurve(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		sheds   time.Duration
		callers int
		level   bool
	}{{450 * time.Millisecond, 100, true}, {0, 10_000, false}, {450 * time.Millisecond, 8, false}} {
		m := model{service: 100 * time.Millisecond, workers: 4, sheds: test.sheds}
		got := m.search(t, modelConfig(t, 30, func(s *Settings) { s.SLO, s.Callers = "p50<400ms,p99<500ms", test.callers }), CapacityOptions{Overload: 3.5})
		s := got.Searches[0]
		first, last := s.Trials[0], s.Trials[len(s.Trials)-1]
		within(t, "goodput", first.Goodput, 30, 0.01)
		if math.Abs(last.Rate/s.Rate-3.5) > 0.05 || s.DeadlineMS != 500 || test.level && math.Abs(last.Goodput-40) > 1 || !test.level && last.Goodput > 0 {
			t.Errorf("%+v: capacity %v, deadline %v ms, last trial %+v", test, s.Rate, s.DeadlineMS, last)
		}
		var text strings.Builder
		if err := got.WriteText(&text); err != nil || strings.Contains(text.String(), "queued in the generator") != (test.callers == 8) {
			t.Errorf("%+v: got %v, and\n%s", test, err, &text)
		}
	}
}

// Rare slow calls are no effect of a fault, unless they stop being rare.
func TestRecoveryAmidSlowCalls(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, test := range []struct {
		rate, rare float64
		callers    int
	}{{55, 0.01, 64}, {15, 0.03, 64}, {0, 0.01, 2}} {
		for _, seed := range []uint64{2, 4} {
			for _, outage := range []time.Duration{0, 3 * time.Second} {
				m := model{
					service: 50 * time.Millisecond, workers: 64, rare: test.rare, tail: 300 * time.Millisecond, seed: seed,
					outageAt: 12 * time.Second, outage: outage, crawls: true,
				}
				cfg := modelConfig(t, test.rate, func(s *Settings) {
					s.Callers, s.Duration, s.Interval, s.Settle = test.callers, 20*time.Second, 100*time.Millisecond, 4*time.Second
				})
				cfg.faults = make([]fault.Spec, 1)
				_, rep := m.run(t, cfg)
				if got := *rep.Faults[0].RecoveryMS; math.Abs(got-millis(outage)) > millis(outage)/4 {
					t.Errorf("%+v, seed %d: recovery %v ms, want %v", test, seed, got, outage)
				}
			}
		}
	}
}

func TestRecoveryOfSlowMethod(t *testing.T) {
	t.Parallel()
	for _, m := range []model{{outage: 2500 * time.Millisecond}, {spread: 0.9}, {spread: 0.9, seed: 1}, {spread: 0.9, seed: 2}} {
		m.service, m.workers, m.outageAt = 3*time.Second, 64, 6*time.Second
		cfg := modelConfig(t, 10, func(s *Settings) {
			s.Warmup, s.Duration, s.Interval = 6*time.Second, 18*time.Second, 250*time.Millisecond
		})
		cfg.faults = make([]fault.Spec, 1)
		_, rep := m.run(t, cfg)
		want := 0.0
		if m.outage > 0 {
			want = millis(m.outage + m.service)
		}
		if got := *rep.Faults[0].RecoveryMS; math.Abs(got-want) > want/10 {
			t.Errorf("%+v: recovery %v ms, want %v", m, got, want)
		}
	}
}

// In an open loop a slow call is no gap while others are answered.
func TestGapAmidSlowCalls(t *testing.T) {
	t.Parallel()
	for _, m := range []model{{service: 50 * time.Millisecond, rare: 0.05, tail: 1500 * time.Millisecond}, {service: 1500 * time.Millisecond}} {
		m.workers = 64
		_, rep := m.run(t, modelConfig(t, 20, func(*Settings) {}))
		if total := rep.Total; total.GapMS > 200 || total.Latency.Max < 1.5e6 {
			t.Errorf("%+v: gap %v ms, max %v µs; want at most 200 ms, and 1.5 s", m, total.GapMS, total.Latency.Max)
		}
	}
}

func TestGoodputStaysWithinCapacity(t *testing.T) {
	t.Parallel()
	m := model{service: 100 * time.Millisecond, workers: 1}
	_, rep := m.run(t, modelConfig(t, 16, func(s *Settings) { s.Callers = 400 }))
	got, err := rep.Goodput(10 * time.Second)
	if err != nil {
		t.Fatal(err)
	}
	within(t, "goodput", got, m.capacity(), 0.02)
}
