package loadtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/loadtest/report"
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
}

// stagedRun is a run against a service whose troubles are fixed beforehand.
type stagedRun struct {
	name     string
	faults   []string
	troubles []trouble
	slo      string
	passes   bool

	rate     float64
	seed     uint64
	slowTask time.Duration // the latency of a second task; 0 if there is none
}

func clearRuns(rate float64) []stagedRun {
	rollout, kill := []string{"rollout:shop@10s"}, []string{"kill:replica@10s+4s"}
	return []stagedRun{
		{
			name: "clean rollout", faults: rollout, passes: true,
			slo: fmt.Sprintf("errors[during]=0,errors[after]=0,errors[after rollout]=0,rate[during]>%g,max{call}[during]<1s,recovery{call}<2s", rate/2),
		},
		{
			name: "errors only after the rollout", faults: rollout, slo: "errors[during rollout]=0", passes: true,
			troubles: []trouble{{from: 18.01, to: 25, failEvery: 1}},
		},
		{
			name: "brief errors at each step", faults: rollout, slo: "recovery{call}<2s", passes: true,
			troubles: []trouble{{from: 10, to: 10.5, failEvery: 1}, {from: 15.4, to: 15.9, failEvery: 1}},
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
		{name: "no time for the rollback", faults: []string{"rollout:shop@25s", "rollback:shop@28s"}, slo: "errors<5%"},
		{name: "no load after the rollout", faults: []string{"rollout:shop@23s"}, slo: "errors[after rollout]=0"},
		{
			name: "a last version that the load never met", faults: []string{"rollout:shop@27s"}, slo: "errors<5%",
			troubles: []trouble{{from: 31, to: 999, failEvery: 1}},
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
		first, _ := fault.Parse(s.faults[0])
		at := anyOf(rng, first.At, first.At, 18*time.Second+time.Millisecond)
		s.faults = slices.Insert(s.faults, rng.IntN(2), fmt.Sprintf("pause:follower@%v+500ms", at))
	},
	"a slow task": func(s *stagedRun, rng *rand.Rand) {
		s.slowTask = anyOf(rng, 4*time.Second, 7*time.Second)
	},
	"one early error": func(s *stagedRun, rng *rand.Rand) {
		at := 1 + 5*rng.Float64()
		s.troubles = append(s.troubles, trouble{from: at, to: at + 1/s.rate, failEvery: 1})
	},
}

// stagedService is the target of a stagedRun, and its injector.
type stagedService struct {
	stagedRun
	start time.Time // when the recording starts
	calls atomic.Int64
}

func (s *stagedService) Call(_ context.Context, method string, _ any, _ ...any) error {
	if method == workOneway {
		time.Sleep(s.slowTask)
		return nil
	}
	now, number := time.Since(s.start).Seconds(), s.calls.Add(1)
	time.Sleep(13 * time.Millisecond)
	for _, t := range s.troubles {
		if now < t.from || now >= t.to {
			continue
		}
		time.Sleep(t.delay)
		if t.failEvery > 0 && number%t.failEvery == 0 {
			return errModel
		}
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
		settings.Duration, settings.Interval = stagedLength, 200*time.Millisecond
		settings.Seed, settings.Callers = s.seed, 10*int(s.rate)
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
		service := &stagedService{stagedRun: s, start: time.Now().Add(cfg.Warmup)}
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
			if rep := s.report(t); rep.OK != s.passes {
				t.Errorf("%s, with %s: ok is %v (seed %d, %g/s, faults %v): %v %q", s.name, name, rep.OK, seed, rate, s.faults, rep.SLO, rep.Problems)
			}
		}
	}
}

func TestHarmlessChangesKeepTheVerdict(t *testing.T) {
	t.Parallel()
	checkHarmlessChanges(t, 1, 0.15)
}

func TestCalibrateHarmlessChanges(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for seed := range uint64(6) {
		checkHarmlessChanges(t, seed, 1)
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
