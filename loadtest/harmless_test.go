package loadtest

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// The tests in this file take runs that clearly pass or clearly fail, and add something that does not
// affect the service.  The verdict must stay.  The schedule, the phases and the verdict are the real ones,
// and only the service and the injector are simulated.

// Each run has a load of 30 s.  A rollout takes 6 s, and a fault settles in 2 s.
const (
	stagedLength  = 30 * time.Second
	stagedRollout = 6 * time.Second
)

// trouble is what happens to the calls that begin between two times, which are in seconds.
type trouble struct {
	from, to  float64
	failEvery int64 // 3 fails every third call
	delay     time.Duration
	hang      time.Duration // the failing calls wait for this long, and time out
}

// stagedSpike multiplies the rate for a while.
type stagedSpike struct {
	factor     float64
	at, length time.Duration
}

// stagedRun is a run against a service whose troubles are fixed beforehand.
type stagedRun struct {
	name     string
	faults   []string
	spikes   []stagedSpike
	queue    *model // limits what the service can do; nil if it has no limit
	troubles []trouble
	slo      string
	passes   bool
	// isUnclear reports whether a change has left the run without a clear verdict; nil means never.
	isUnclear func(stagedRun) bool

	rate     float64
	steps    string // replaces the rate, as in --rate
	seed     uint64
	slowTask time.Duration // the latency of a second task; 0 if there is none
	interval time.Duration // 0 means 200 ms
	lead     time.Duration // calm load before the 30 s to which all times refer
}

func clearRuns(rate float64) []stagedRun {
	return slices.Concat(runsWithFaults(rate), runsWithSpikes(rate), runsWithFailedCalls())
}

func runsWithFaults(rate float64) []stagedRun {
	rollout, kill := []string{"rollout:shop@10s"}, []string{"kill:replica@10s+4s"}
	return []stagedRun{
		{
			name: "clean rollout", faults: rollout, passes: true,
			slo: fmt.Sprintf("errors[during]=0,errors[after]=0,errors[after rollout]=0,rate[during]>%g,max{call}[during]<1s,recovery{call}<2s", rate/2),
		},
		{
			name: "errors only after the rollout", faults: rollout, slo: "errors[during rollout]=0,errors[after]<=100%", passes: true,
			troubles: []trouble{{from: 18.01, to: 25, failEvery: 1}},
		},
		{
			name: "brief errors at each step", faults: rollout, slo: "recovery{call}<2s", passes: true,
			troubles: []trouble{{from: 10, to: 10.5, failEvery: 1}, {from: 15.4, to: 15.9, failEvery: 1}},
			// Another fault may be to blame for all of these errors, and then the longer time counts.
			isUnclear: func(s stagedRun) bool { return len(s.faults)+len(s.spikes) > 1 },
		},
		{
			name: "brief outage", faults: kill, slo: "recovery{call}<2s", passes: true,
			troubles: []trouble{{from: 10, to: 11, failEvery: 1}},
		},
		{
			name: "errors late in the rollout", faults: rollout, slo: "errors[during rollout]=0",
			troubles: []trouble{{from: 15, to: 17, failEvery: 2}},
		},
		{
			name: "too many errors in all", faults: rollout, slo: fmt.Sprintf("errors[during]<%g", 6*rate),
			troubles: []trouble{{from: 10, to: 18, failEvery: 1}},
		},
		{
			name: "calls that hang beyond the rollout", faults: rollout, slo: "max{call}[during rollout]<3s",
			troubles: []trouble{{from: 17, to: 18, delay: 5 * time.Second}},
		},
		{
			name: "a third fails for good", faults: rollout, slo: "recovery{call}<2s",
			troubles: []trouble{{from: 10, to: 99, failEvery: 3}},
		},
		{
			name: "half fails for a while", faults: kill, slo: "recovery{call}<4s",
			troubles: []trouble{{from: 10, to: 17, failEvery: 2}},
		},
		{
			name: "slow for a while", faults: kill, slo: "recovery{call}<4s",
			troubles: []trouble{{from: 10, to: 17, delay: 200 * time.Millisecond}},
		},
		{
			name: "an outage within its limit", faults: []string{"pause:replica@10s+6s"}, slo: "gap[during]<8s", passes: true,
			troubles: []trouble{{from: 10, to: 16, failEvery: 1}},
		},
		{
			name: "an outage that outlasts the span", faults: []string{"kill:replica@10s"}, slo: "gap[during]<2s",
			troubles:  []trouble{{from: 10.3, to: 13.3, failEvery: 1}},
			isUnclear: func(s stagedRun) bool { return s.slowTask > 0 }, // the replies of that task end the gap
		},
		{
			name: "an outage just after the span", faults: []string{"kill:replica@21s"}, slo: "gap[during kill:replica]<2s,errors<50%", passes: true,
			troubles: []trouble{{from: 23.5, to: 26.5, failEvery: 1}},
		},
		{
			name: "calls that fail only after the load", faults: []string{"kill:replica@22s+7s"}, slo: "errors[during]=0",
			troubles: []trouble{{from: 22, to: 29, failEvery: 1, delay: 9500 * time.Millisecond}},
		},
		{name: "no time for the rollback", faults: []string{"rollout:shop@25s", "rollback:shop@28s"}, slo: "errors<5%"},
		{name: "no load after the rollout", faults: []string{"rollout:shop@23s"}, slo: "errors[after rollout]=0"},
		{
			name: "a last version that the load never met", faults: []string{"rollout:shop@27s"}, slo: "errors<5%",
			troubles: []trouble{{from: 31, to: 999, failEvery: 1}},
		},
	}
}

// runsWithFailedCalls show which failed calls fail a run, and which count in its latency.
func runsWithFailedCalls() []stagedRun {
	kill := []string{"kill:replica@10s+4s"}
	early, late := trouble{from: 2, to: 4, failEvery: 2}, trouble{from: 27.5, to: 28.5, failEvery: 2}
	hangs := trouble{from: 1, to: 24, failEvery: 10, hang: 4 * time.Second}
	hangsInFault := trouble{from: 13, to: 14, failEvery: 2, hang: 8 * time.Second}
	return []stagedRun{
		{name: "most calls fail without a limit", faults: kill, slo: "p99{call}<5s", troubles: []trouble{{from: 0, to: 29, failEvery: 1}}},
		{name: "errors only in the fault", faults: kill, slo: "p99{call}<5s", passes: true, troubles: []trouble{{from: 10, to: 15, failEvery: 1}}},
		{name: "errors within their limit", faults: kill, slo: "errors<20%", passes: true, troubles: []trouble{early, late}},
		{name: "errors within the limit of their task", faults: kill, slo: "errors{call}<20%", passes: true, troubles: []trouble{early, late}},
		{name: "errors within the limit of their phase", faults: kill, slo: "errors[after]<=100%", passes: true, troubles: []trouble{late}},
		{
			name: "errors before the phase that has a limit", faults: kill, slo: "errors[after]<=100%", troubles: []trouble{early},
			isUnclear: func(s stagedRun) bool { return strings.Contains(s.slo, "[before]") },
		},
		{name: "errors after the phase that has a limit", faults: kill, slo: "errors[during]<=100%", troubles: []trouble{late}},
		{
			name: "calls from before the fault fail in it", faults: kill, slo: "p50{call}<5s", passes: true,
			troubles: []trouble{{from: 9, to: 10, failEvery: 1, delay: 1500 * time.Millisecond}},
		},
		{name: "calls from the fault time out after it", faults: kill, slo: "p50{call}<5s", passes: true, troubles: []trouble{hangsInFault}},
		{
			name: "new errors among the timeouts from the fault", faults: kill, slo: "p50{call}<5s",
			troubles: []trouble{{from: 15, to: 16, failEvery: 1, hang: 12500 * time.Millisecond}, late},
		},
		{name: "hanging calls miss the maximum", faults: kill, slo: "max{call}<2s,errors<20%", troubles: []trouble{hangs}},
		{
			name: "hanging calls miss a percentile", faults: kill, slo: "p95{call}<2s,errors<20%", troubles: []trouble{hangs},
			isUnclear: func(s stagedRun) bool { return s.lead > 0 }, // they would be too small a share
		},
		{name: "hanging calls keep the median", faults: kill, slo: "p50{call}<1s,max{call}<5s,errors<20%", passes: true, troubles: []trouble{hangs}},
		{name: "calls hang beyond their fault", faults: kill, slo: "max{call}[during kill:replica]<2s", troubles: []trouble{hangsInFault}},
		{
			name: "quick failures beside slow answers", faults: kill, slo: "p50{call}[during kill:replica]<200ms",
			troubles: []trouble{{from: 10, to: 15, failEvery: 1}, {from: 9, to: 17, delay: 300 * time.Millisecond}},
		},
	}
}

// runsWithSpikes have services that can answer three times the rate.
func runsWithSpikes(rate float64) []stagedRun {
	queues := &model{service: 200 * time.Millisecond, workers: int(0.6 * rate)}
	sheds := &model{service: queues.service, workers: queues.workers, sheds: 700 * time.Millisecond}
	high, low := []stagedSpike{{10, 10 * time.Second, 4 * time.Second}}, []stagedSpike{{5, 10 * time.Second, 4 * time.Second}}
	twice := []stagedSpike{{10, 8 * time.Second, 2 * time.Second}, {8, 16 * time.Second, 3 * time.Second}}
	staysSlow := []trouble{{from: 12, to: 99, delay: 600 * time.Millisecond}}
	return []stagedRun{
		{
			name: "a service that sheds a spike", spikes: high, queue: sheds, passes: true,
			slo: "recovery{call}>3s,recovery{call}<7s,errors>20,errors[after spike]=0,max{call}[after spike]<400ms",
		},
		{
			name: "a service that sheds two spikes", spikes: twice, queue: sheds, passes: true,
			slo: "recovery{call}<6s,errors[during spike #2]>0,errors[after spike]=0",
			// A fault between the spikes may be charged for both.
			isUnclear: func(s stagedRun) bool { return len(s.faults) > 0 },
		},
		{name: "a queue that drains in time", spikes: low, queue: queues, slo: "recovery{call}>6s,recovery{call}<11s,errors[during spike]=0", passes: true},
		{name: "a queue that drains too late", spikes: high, queue: queues, slo: "recovery{call}<11s"},
		{name: "a queue that outlasts the span", spikes: high, queue: queues, slo: "p50{call}[after spike]<1s"},
		{name: "slow for good after a spike", spikes: high, queue: sheds, troubles: staysSlow, slo: "recovery{call}<1h"},
		{name: "slow for good without an error", spikes: high, queue: sheds, troubles: staysSlow, slo: "errors[after spike]=0"},
		{
			name: "slow but for the last few calls", spikes: high, queue: sheds, slo: "errors[after spike]=0",
			troubles: []trouble{{from: 12, to: 28.7, delay: 600 * time.Millisecond}},
		},
		{
			name: "a stray error long after a spike", spikes: high, queue: sheds, slo: "errors<=100%", passes: true,
			troubles: []trouble{{from: 29.3, to: 29.3 + 1/rate, failEvery: 1}},
			// In these runs it is in the last interval, or before the last answers of the slow task.
			isUnclear: func(s stagedRun) bool { return s.lead > 0 || s.slowTask > 0 },
		},
		{name: "a shed spike without a limit on it", spikes: high, queue: sheds, slo: "p50{call}[before]<1s", passes: true},
		{name: "slow in the phase after a spike", spikes: high, queue: sheds, troubles: staysSlow, slo: "p50{call}[after spike]<500ms"},
		{
			name: "errors after the second spike", spikes: twice, queue: sheds, slo: "errors[after spike]=0",
			troubles: []trouble{{from: 18, to: 99, failEvery: 2}},
		},
		{
			name: "a slow method that copes with a spike", spikes: high, slo: "recovery{call}<1s,errors[after spike]=0", passes: true,
			queue: &model{service: 2 * time.Second, workers: int(30 * rate)},
		},
		{
			name: "a backlog that grows without the spike too", spikes: []stagedSpike{{1.5, 10 * time.Second, time.Second}}, slo: "errors[after spike]=0",
			queue:     &model{service: time.Second, workers: int(0.8 * rate)},
			isUnclear: func(s stagedRun) bool { return s.lead > 0 }, // the queue would take all callers
		},
		{
			name: "a server that is killed in a spike", faults: []string{"kill:replica@11s+2s"}, spikes: high, queue: sheds, passes: true,
			slo:      "recovery{call}<7s,errors[during kill:replica]>0,errors[after]=0",
			troubles: []trouble{{from: 11, to: 12, failEvery: 1}},
		},
	}
}

// harmlessChanges leave 7 s before the first fault, since those define what is normal.
var harmlessChanges = map[string]func(*stagedRun, *rand.Rand){
	"nothing": func(*stagedRun, *rand.Rand) {},
	"a paused follower": func(s *stagedRun, rng *rand.Rand) {
		s.faults = append(s.faults, fmt.Sprintf("pause:follower@%dms+%s", 7000+rng.IntN(12000), anyOf(rng, "500ms", "2s")))
	},
	"a lost follower": func(s *stagedRun, rng *rand.Rand) {
		s.faults = append(s.faults, fmt.Sprintf("kill:follower@%dms", 7000+rng.IntN(12000)))
	},
	"a simultaneous fault": func(s *stagedRun, rng *rand.Rand) {
		// It comes with the first fault, or just when that has settled.
		at := anyOf(rng, s.firstHit(), s.firstHit(), 18*time.Second+time.Millisecond)
		s.faults = slices.Insert(s.faults, min(rng.IntN(2), len(s.faults)), fmt.Sprintf("pause:follower@%v+500ms", at))
	},
	"a spike within the capacity": func(s *stagedRun, rng *rand.Rand) {
		at := time.Duration(7000+rng.IntN(12000)) * time.Millisecond
		if len(s.spikes) > 0 {
			at = 24 * time.Second // spikes cannot overlap
		}
		s.spikes = append(slices.Clone(s.spikes), stagedSpike{2, at, time.Second})
	},
	"a slow task": func(s *stagedRun, rng *rand.Rand) {
		s.slowTask = anyOf(rng, 4*time.Second, 7*time.Second)
	},
	"a long run": func(s *stagedRun, rng *rand.Rand) {
		// A run of 20 minutes has these intervals.  Higher rates get less time, which keeps the test short.
		s.interval = 5 * time.Second
		s.lead = 20*time.Minute/time.Duration(s.rate/5) + time.Duration(rng.IntN(5000))*time.Millisecond
	},
	"one early error": func(s *stagedRun, rng *rand.Rand) {
		at := 1 + 5*rng.Float64()
		s.troubles = append(s.troubles, trouble{from: at, to: at + 1/s.rate, failEvery: 1})
		s.slo += ",errors[before]<=100%"
	},
}

// firstHit returns the time of the run's first spike, or else of its first fault.
func (s stagedRun) firstHit() time.Duration {
	if len(s.spikes) > 0 {
		return s.spikes[0].at
	}
	first, _ := fault.Parse(s.faults[0])
	return first.At
}

// stagedService is the target of a stagedRun, and its injector.
type stagedService struct {
	stagedRun
	start time.Time // what the times of the troubles count from
	calls atomic.Int64
	limit *serving // nil without a queue
}

func (s *stagedService) Call(ctx context.Context, method string, _ any, _ ...any) error {
	if method == workOneway {
		time.Sleep(s.slowTask)
		return nil
	}
	now, number := time.Since(s.start).Seconds(), s.calls.Add(1)
	time.Sleep(13 * time.Millisecond)
	if s.limit != nil {
		if err := s.limit.Call(ctx, method, nil); err != nil {
			return err
		}
	}
	for _, t := range s.troubles {
		if now < t.from || now >= t.to {
			continue
		}
		time.Sleep(t.delay)
		if t.failEvery == 0 || number%t.failEvery != 0 {
			continue
		}
		if t.hang > 0 {
			time.Sleep(t.hang)
			return context.DeadlineExceeded
		}
		return errModel
	}
	return nil
}

func (s *stagedService) Resolve(_ context.Context, f fault.Spec, _ *rand.Rand) ([]string, error) {
	return []string{f.Target}, nil
}

func (s *stagedService) Inject(_ context.Context, f fault.Spec, _ string) (func(context.Context) error, error) {
	time.Sleep(100 * time.Microsecond)
	if f.Kind.IsRolling() {
		time.Sleep(stagedRollout)
	}
	if f.Duration == 0 {
		return nil, nil
	}
	return func(context.Context) error { return nil }, nil
}

func (s *stagedService) forgo(fault.Spec, []string) {}

func (s *stagedService) outage(context.Context) string { return "" }

func (s stagedRun) config(t *testing.T) Config {
	cfg := modelConfig(t, s.rate, func(settings *Settings) {
		settings.Duration, settings.Interval = s.lead+stagedLength, cmp.Or(s.interval, 200*time.Millisecond)
		settings.Seed, settings.Callers = s.seed, 10*int(s.rate)
		settings.Rate = cmp.Or(s.steps, settings.Rate)
		for _, spike := range s.spikes {
			settings.Spike = append(settings.Spike, fmt.Sprintf("%g@%v+%v", spike.factor*s.rate, s.lead+spike.at, spike.length))
		}
		if s.queue != nil {
			settings.Callers *= 4
		}
	})
	var err error
	if cfg.slo, err = report.ParseSLO(s.slo); err != nil {
		t.Fatal(err)
	}
	for _, text := range s.faults {
		spec, err := fault.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		spec.At += s.lead
		cfg.faults = append(cfg.faults, spec)
	}
	if s.slowTask > 0 {
		cfg.works = []Work{{Kind: workCall, Weight: 9}, {Kind: workOneway, Weight: 1}}
		cfg.steps[0].Rate *= 10.0 / 9
	}
	return cfg
}

func (s stagedRun) report(t *testing.T) (rep *report.Report) {
	cfg := s.config(t)
	synctest.Test(t, func(t *testing.T) {
		service := &stagedService{stagedRun: s, start: time.Now().Add(cfg.Warmup + s.lead)}
		if s.queue != nil {
			service.limit = &serving{model: *s.queue, rng: rand.New(rand.NewPCG(1, s.seed)), free: make([]time.Time, s.queue.workers)}
		}
		r := newRun(&cfg, silent{})
		r.target, r.injector = new(target), service
		r.planFinalRest(true)
		var err error
		rep, err = r.loadAndEvaluate(t.Context(), endpoints{object: service, args: cfg.args}, nil)
		if err != nil {
			t.Fatal(err)
		}
	})
	return rep
}

type silent struct{}

func (silent) Stage(string)                     {}
func (silent) Interval(report.Interval, string) {}
func (silent) Fault(fault.Event)                {}
func (silent) Baseline(report.Baseline)         {}

// checkHarmlessChanges tries a share of all pairs of a run and a change.
func checkHarmlessChanges(t *testing.T, seed uint64, share float64) {
	rate := []float64{20, 5, 100}[seed%3]
	for name, change := range harmlessChanges {
		rng := rand.New(rand.NewPCG(seed, uint64(len(name))))
		for _, s := range clearRuns(rate) {
			s.rate, s.seed = rate, seed
			change(&s, rng)
			if share < 1 && rng.Float64() > share {
				continue
			}
			if s.isUnclear != nil && s.isUnclear(s) {
				continue
			}
			s.name = fmt.Sprintf("%s, with %s (seed %d, %g/s, faults %v, spikes %v)", s.name, name, seed, rate, s.faults, s.spikes)
			rep := s.report(t)
			// The recovery time is only as exact as the intervals, and the report must say so where that decides.
			blamesInterval := s.lead > 0 && s.passes && strings.Contains(fmt.Sprint(rep.Warnings), "--interval")
			if rep.OK != s.passes && !blamesInterval {
				t.Errorf("%s: ok is %v: %v %q", s.name, rep.OK, rep.SLO, rep.Problems)
			}
			const comparedSeeds = 2 // a comparison needs a second run
			if len(s.troubles) > 0 && seed < comparedSeeds {
				s.checkComparison(t, rep)
			}
		}
	}
}

// checkComparison compares the report of a run with that of the same run without its troubles.
func (s stagedRun) checkComparison(t *testing.T, troubled *report.Report) {
	const clearlyMany = 20
	s.troubles = nil
	healthy := s.report(t)
	found, err := report.Compare(healthy, troubled)
	if err != nil {
		t.Fatalf("%s: %v", s.name, err)
	}
	hasWorseErrors := slices.ContainsFunc(found, func(d report.Difference) bool { return d.Figure == "errors" && d.Verdict == report.Worse })
	failed := troubled.Total.Failed() - healthy.Total.Failed()
	isClearlyWorse := failed >= clearlyMany && failed > healthy.Total.Failed() // a healthy service may shed a spike
	if isClearlyWorse && !hasWorseErrors {
		t.Errorf("%s: %d failed calls are not worse than none: %+v", s.name, failed, found)
	}
	isUntroubled := troubled.OK && failed <= 1 && troubled.Total.Latency.Max == healthy.Total.Latency.Max
	if isUntroubled && report.AnyWorse(found) {
		t.Errorf("%s: a run with %d failed calls and no delay is worse: %+v", s.name, failed, found)
	}
}

func TestHarmlessChangesKeepTheVerdict(t *testing.T) {
	t.Parallel()
	checkHarmlessChanges(t, 1, 0.09)
}

func TestCalibrateHarmlessChanges(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			checkHarmlessChanges(t, seed, 1)
		})
	}
}

// These runs need a timing that the generated ones rarely have.
func TestVerdictsAtTheEdgesOfSpans(t *testing.T) {
	t.Parallel()
	for _, s := range []stagedRun{
		{
			name: "an outage outlasts the span", faults: []string{"kill:replica@10s"}, slo: "gap[during]<1s",
			troubles: []trouble{{from: 10.5, to: 15, failEvery: 1}},
		},
		{
			name: "an outage ends early in a long interval", faults: []string{"kill:replica@13s"}, slo: "gap[during]<1500ms", interval: 5 * time.Second,
			troubles: []trouble{{from: 13.3, to: 16.3, failEvery: 1}},
		},
		{
			name: "a span lies within an outage", faults: []string{"pause:replica@10s+6s", "pause:follower@11s+1s"}, slo: "gap[during]<8s", passes: true,
			troubles: []trouble{{from: 10, to: 16, failEvery: 1}},
		},
		{
			name: "a second fault splits a few failures", faults: []string{"kill:replica@5s+5s", "kill:follower@7.5s"}, slo: "recovery<3s",
			troubles: []trouble{{from: 0.95, to: 1.05, failEvery: 1}, {from: 5, to: 10, failEvery: 3}},
		},
		{
			name: "a server returns cold during a rollout", faults: []string{"kill:replica@10s+3s", "rollout:other@10.5s"}, slo: "recovery<3s",
			troubles: []trouble{{from: 10, to: 10.3, failEvery: 1}, {from: 13.3, to: 14.3, failEvery: 1}},
		},
		{
			name: "a harmless rollout overlaps rare failures", faults: []string{"kill:replica@10s+1s", "rollout:other@10.5s"}, slo: "recovery<4s",
			troubles: []trouble{{from: 10, to: 17, failEvery: 11}},
		},
		{
			name: "one call fails after the load", faults: []string{"pause:follower@28s+500ms"}, slo: "errors<1%", passes: true,
			troubles: []trouble{{from: 28.95, to: 29.05, failEvery: 1, delay: 3 * time.Second}},
		},
		{
			name: "all calls fail after the load", faults: []string{"pause:replica@28s+500ms"}, slo: "errors<50%",
			troubles: []trouble{{from: 28.3, to: 30, failEvery: 1, delay: 3 * time.Second}},
		},
	} {
		s.rate = 7
		if rep := s.report(t); rep.OK != s.passes {
			t.Errorf("%s: ok is %v: %v %q", s.name, rep.OK, rep.SLO, rep.Problems)
		}
	}
}

// The slow task has no answer before the spike with this seed.
func TestRareSlowTaskIsNoLastingEffectOfASpike(t *testing.T) {
	t.Parallel()
	s := stagedRun{spikes: []stagedSpike{{2, 8 * time.Second, 2 * time.Second}}, slo: "errors=0", rate: 5, seed: 4, slowTask: 7 * time.Second}
	if rep := s.report(t); !rep.OK {
		t.Errorf("got the problems %q", rep.Problems)
	}
}

func TestAfterWarnsOfAFaultThatItCannotCover(t *testing.T) {
	t.Parallel()
	for last, isUncovered := range map[string]bool{"kill:replica@20s+1s": false, "kill:replica@27s+2s": true} {
		s := stagedRun{faults: []string{"pause:replica@5s+1s", last}, slo: "errors[after]=0,errors[after pause]=0", rate: 7}
		rep := s.report(t)
		warned := len(rep.Warnings) == 1 && strings.Contains(rep.Warnings[0], "errors[after]=0 does not cover kill:replica")
		if !rep.OK || warned != isUncovered {
			t.Errorf("%s: ok is %v, with the warnings %q", last, rep.OK, rep.Warnings)
		}
	}
}

func TestOneStallInALaterStepIsNotWorse(t *testing.T) {
	t.Parallel()
	s := stagedRun{slo: "errors<50%", rate: 20, steps: "20:15s,21:15s"}
	healthy := s.report(t)
	s.troubles = []trouble{{from: 20, to: 20.4, delay: 400 * time.Millisecond}}
	found, err := report.Compare(healthy, s.report(t))
	if err != nil || report.AnyWorse(found) {
		t.Errorf("got %+v, %v", found, err)
	}
}

func TestBrokenRunIsWorseEvenIfItHasMissedItsSLO(t *testing.T) {
	t.Parallel()
	s := stagedRun{faults: []string{"rollout:shop@27s"}, slo: "errors=0", rate: 7}
	healthy := s.report(t)
	oneError := trouble{from: 2, to: 2.15, failEvery: 1}
	for isBroken, troubles := range map[bool][]trouble{false: {oneError}, true: {oneError, {from: 31, to: 999, failEvery: 1}}} {
		s.troubles = troubles
		found, err := report.Compare(healthy, s.report(t))
		if err != nil || report.AnyWorse(found) != isBroken {
			t.Errorf("broken is %v: got %+v, %v", isBroken, found, err)
		}
	}
}

func TestOutageThatOutlastsItsSpanIsWorse(t *testing.T) {
	t.Parallel()
	s := stagedRun{faults: []string{"kill:replica@10s+3s"}, slo: "errors<50%", rate: 20, steps: "20:8s,21:22s"}
	healthy := s.report(t)
	s.troubles = []trouble{{from: 14, to: 17, delay: 3 * time.Second}}
	found, err := report.Compare(healthy, s.report(t))
	hasWorseGap := slices.ContainsFunc(found, func(d report.Difference) bool { return d.Figure == "gap" && d.Verdict == report.Worse })
	if err != nil || !hasWorseGap {
		t.Errorf("got %+v, %v", found, err)
	}
}
