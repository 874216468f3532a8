package loadtest

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// The tests in this file calibrate the verdicts on random mixes of tasks, in simulated time.  The
// simulated service has no limit of its own, so it knows how each task would have ended if it had begun
// when it was due.  That is the truth which a verdict must match.

// The schedule of every mix.  No task is due at the very moment at which a phase begins.
const (
	mixFaultAt   = 10*time.Second + time.Microsecond
	mixHealedAt  = mixFaultAt + 4*time.Second
	mixSettledAt = mixHealedAt + 2*time.Second
	mixLength    = 36 * time.Second
	mixHang      = 12 * time.Second // outlasts the phase of the fault
)

// An effect is what a fault does to the one task that it hits.
type effect string

const (
	harmless effect = "harmless"
	refuses  effect = "refuses"   // the task fails at once
	timesOut effect = "times out" // it fails after mixHang
	hangs    effect = "hangs"     // it succeeds after mixHang
	pauses   effect = "pauses"    // it waits until the fault is healed
	crawls   effect = "crawls"    // it takes five times as long
)

type mixTask struct {
	name    string
	weight  int
	service time.Duration
	growth  float64 // seconds by which its latency grows in each second
	scatter float64 // standard deviation of the logarithm of its latency
}

// mix is a load and its service.  The fault hits the first task.
type mix struct {
	seed    uint64
	tasks   []mixTask
	rate    float64
	callers int
	effect  effect
	forGood bool // the effect stays after the fault is healed
}

func anyOf[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

func randomMix(seed uint64) mix {
	rng := rand.New(rand.NewPCG(seed, 91))
	m := mix{
		seed:    seed,
		rate:    anyOf(rng, 20.0, 50, 100),
		callers: anyOf(rng, 64, 1500, 1500),
		effect:  anyOf(rng, harmless, refuses, timesOut, hangs, pauses, crawls),
		forGood: anyOf(rng, false, true),
	}
	for i := range anyOf(rng, 2, 3, 4) {
		m.tasks = append(m.tasks, mixTask{
			name:    fmt.Sprint("task", i),
			weight:  anyOf(rng, 1, 5, 25),
			service: anyOf(rng, 10*time.Millisecond, 100*time.Millisecond, 1500*time.Millisecond),
		})
	}
	return m
}

// taskRun is one run of a task.
type taskRun struct {
	task       string
	begin, end time.Duration
	failed     bool
	hit        bool // by the fault
}

// serve returns how a task ends if it begins at the given time.
func (m mix) serve(task mixTask, begin time.Duration) taskRun {
	rng := rand.New(rand.NewPCG(m.seed, uint64(begin)))
	jitter := 0.8 + 0.4*rng.Float64()
	jitter *= math.Exp(task.scatter * rng.NormFloat64())
	service := time.Duration(jitter*float64(task.service) + task.growth*float64(max(begin, 0)))
	run := taskRun{task: task.name, begin: begin, end: begin + service}
	isOver := begin >= mixHealedAt && (!m.forGood || m.effect == pauses)
	run.hit = task == m.tasks[0] && m.effect != harmless && run.end > mixFaultAt && !isOver
	if !run.hit {
		return run
	}
	switch m.effect {
	case refuses:
		run.end, run.failed = max(begin, mixFaultAt)+time.Microsecond, true
	case timesOut:
		run.end, run.failed = run.end+mixHang, true
	case hangs:
		run.end += mixHang
	case pauses:
		run.end = mixHealedAt + service
	case crawls:
		run.end = begin + 5*service
	}
	return run
}

func (m mix) config(t *testing.T) Config {
	cfg := modelConfig(t, m.rate, func(s *Settings) {
		s.Callers, s.Seed = m.callers, m.seed
		s.Duration, s.Interval, s.Drain = mixLength, 250*time.Millisecond, time.Hour
	})
	cfg.works = nil
	for _, task := range m.tasks {
		cfg.works = append(cfg.works, Work{Kind: workTask + ":" + task.name, Weight: task.weight})
	}
	return cfg
}

// run makes the load, and returns the evaluated report beside the truth.
func (m mix) run(t *testing.T, cfg Config) (r *run, rep *report.Report, truth []taskRun) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now().Add(cfg.Warmup)
		var mu sync.Mutex // protects truth
		var works []traffic.Work
		for _, task := range m.tasks {
			call := func(ctx context.Context, _ ledger.ID) traffic.Result {
				due, isRecorded := traffic.Due(ctx)
				if isRecorded {
					mu.Lock()
					truth = append(truth, m.serve(task, due.Sub(start)))
					mu.Unlock()
				}
				actual := m.serve(task, time.Since(start))
				time.Sleep(actual.end - actual.begin)
				if actual.failed {
					return traffic.Result{Fate: ledger.Unknown, Error: "failed"}
				}
				return traffic.Result{Fate: ledger.Acked}
			}
			works = append(works, traffic.Work{Name: task.name, Weight: task.weight, NeedsDue: true, Call: call})
		}
		rec := traffic.NewRecorder(traffic.RecorderOptions{Interval: cfg.Interval, Works: texts(cfg.works)})
		time.AfterFunc(cfg.Warmup+mixFaultAt, func() { _, _ = rec.Begin("during pause:bank") })
		time.AfterFunc(cfg.Warmup+mixSettledAt, func() { _, _ = rec.Begin("after pause:bank") })
		summary, err := traffic.Run(t.Context(), cfg.load(), works, rec, nil)
		if err != nil {
			t.Fatal(err)
		}
		r = newRun(&cfg, withoutStages{&notes{t: t}})
		r.target = new(target)
		r.faults = []report.Fault{{Spec: "pause:bank", At: mixFaultAt.Seconds(), Healed: mixHealedAt.Seconds()}}
		rep = r.report(t.Context(), &measurement{record: rec.Record(), summary: summary}, nil)
		r.evaluate(t.Context(), rep)
	})
	return r, rep, truth
}

func those(runs []taskRun, keep func(taskRun) bool) []taskRun {
	return slices.DeleteFunc(slices.Clone(runs), func(r taskRun) bool { return !keep(r) })
}

// claims are conditions, and whether each is true.
type claims map[string]bool

// between claims that a time is over low and under high.
func (c claims) between(figure string, low, high time.Duration) {
	c[fmt.Sprintf("%s<%v", figure, max(low, 0))] = false
	c[fmt.Sprintf("%s<%v", figure, high)] = true
}

// onCalls claims the errors and the latency of the runs that a scope, such as {pay}[during], covers.
func (c claims) onCalls(scope string, runs []taskRun) {
	var latencies []time.Duration
	for _, run := range those(runs, func(r taskRun) bool { return !r.failed }) {
		latencies = append(latencies, run.end-run.begin)
	}
	if len(runs) > 0 {
		c[fmt.Sprintf("errors%s=%d", scope, len(runs)-len(latencies))] = true
	}
	if len(latencies) == 0 {
		return
	}
	slices.Sort(latencies)
	for figure, share := range map[string]float64{"p50": 0.5, "p95": 0.95, "max": 1} {
		rank := share * float64(len(latencies))
		below := latencies[max(int(rank), 1)-1]
		above := latencies[int(math.Ceil(rank))-1]
		c.between(figure+scope, below*98/100, above*102/100)
	}
}

// onRecovery claims the recovery time that follows from the runs of one task.
func (c claims) onRecovery(figure string, runs []taskRun) {
	recovered := mixFaultAt
	for _, run := range those(runs, func(r taskRun) bool { return r.hit }) {
		recovered = max(recovered, run.end)
	}
	answeredAfter := func(at time.Duration) bool {
		return slices.ContainsFunc(runs, func(r taskRun) bool { return r.end > at })
	}
	took := recovered - mixFaultAt
	switch {
	case took == 0 || answeredAfter(recovered+time.Second):
		c.between(figure, took/2, took+2*time.Second)
	case !answeredAfter(recovered):
		c[figure+"<1h"] = false
	}
}

// claims returns conditions that are clearly true or clearly false.
func (m mix) claims(truth []taskRun) claims {
	isDuring := func(r taskRun) bool { return r.begin < mixSettledAt && r.end > mixFaultAt }
	c := claims{}
	c.onCalls("", truth)
	c.onCalls("[during]", those(truth, isDuring))
	for _, task := range m.tasks {
		scope := "{" + task.name + "}"
		runs := those(truth, func(r taskRun) bool { return r.task == task.name })
		c.onCalls(scope, runs)
		c.onCalls(scope+"[during]", those(runs, isDuring))

		// The manual asks for ten answers before the fault.  Of a rarer task only the failures count.
		hasNormalLatency := len(those(runs, func(r taskRun) bool { return r.end < mixFaultAt })) >= 10
		if hasNormalLatency {
			c.onRecovery("recovery"+scope, runs)
		}
		isOnlySlower := m.effect == hangs || m.effect == pauses || m.effect == crawls
		if task == m.tasks[0] && (hasNormalLatency || !isOnlySlower) {
			c.onRecovery("recovery", runs)
		}
	}
	return c
}

var callersOfVerdict = regexp.MustCompile(`(?s)\n(?:result|capacity) .*--callers\s+(\d+)`)

// callersAskedFor returns the --callers that the verdict of a printed report names, or 0.
func callersAskedFor(text string) int {
	match := callersOfVerdict.FindStringSubmatch(text)
	if match == nil {
		return 0
	}
	callers, _ := strconv.Atoi(match[1])
	return callers
}

// runAsAdvised repeats a run once if its verdict asks for more callers, which must then be enough.
func (m mix) runAsAdvised(t *testing.T) (*report.Report, []taskRun) {
	for range 2 {
		_, rep, truth := m.run(t, m.config(t))
		var text strings.Builder
		if err := rep.WriteText(&text); err != nil {
			t.Fatal(err)
		}
		m.callers = callersAskedFor(text.String())
		if m.callers == 0 {
			return rep, truth
		}
	}
	t.Fatalf("%+v: the callers that the verdict asked for were too few", m)
	return nil, nil
}

// calibrateMixes allows no wrong verdict on latency or errors.  The recovery time is statistical.  It may be
// too long once for twenty tasks, as the manual says, and too short once in fifty mixes.
func calibrateMixes(t *testing.T, mixes int) {
	var conditions, tasks int
	tooShort, tooLong := map[int]bool{}, map[int]bool{} // by the seed
	for seed := range mixes {
		m := randomMix(uint64(seed))
		tasks += len(m.tasks)
		rep, truth := m.runAsAdvised(t)
		for text, want := range m.claims(truth) {
			slo, err := report.ParseSLO(text)
			if err != nil {
				t.Fatal(err)
			}
			conditions++
			got := slo.Judge(rep)[0]
			if got.OK == want {
				continue
			}
			t.Logf("%+v: got %+v", m, got)
			switch {
			case slo[0].Figure() != "recovery":
				t.Fail()
			case got.OK:
				tooShort[seed] = true
			default:
				tooLong[seed] = true
			}
		}
	}
	t.Logf("calibration: %d conditions in %d mixes; a recovery time was too short in %d, and too long in %d", conditions, mixes, len(tooShort), len(tooLong))
	if len(tooShort) > mixes/50 || len(tooLong) > tasks/20 {
		t.Error("too many recovery times were wrong")
	}
}

func TestCalibrateSomeMixes(t *testing.T) {
	t.Parallel()
	calibrateMixes(t, 3)
}

func TestCalibrateManyMixes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	calibrateMixes(t, 100)
}

// If half of the tasks are slow, the median of an interval is quick or slow by chance.  The replies of each task
// vary by chance too.  Neither may pass for the effect of a fault, even if an interval is long.
func TestCalibrateEvenMixes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const runs = 100
	tasks := []mixTask{{name: "call", weight: 1, service: 25 * time.Millisecond}, {name: "stream", weight: 1, service: 450 * time.Millisecond}}
	for _, rate := range []float64{12, 24} {
		for _, interval := range []time.Duration{380 * time.Millisecond, time.Second} {
			falseAlarms := 0
			for seed := range uint64(runs) {
				m := mix{seed: seed, tasks: tasks, rate: rate, callers: 64, effect: harmless}
				cfg := m.config(t)
				cfg.Interval = interval
				if _, rep, _ := m.run(t, cfg); *rep.Faults[0].RecoveryMS != 0 {
					falseAlarms++
				}
			}
			t.Logf("calibration: at %g/s and intervals of %v, a harmless fault has a recovery time in %d of %d runs", rate, interval, falseAlarms, runs)
			if falseAlarms > runs*len(tasks)/20 {
				t.Errorf("at %g/s and intervals of %v, too many harmless faults have a recovery time", rate, interval)
			}
		}
	}
}

// If latency is scattered, many normal calls are slow.  An interval in which nearly all are slow must still show.
func TestCalibrateScatteredLatency(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const runs = 40
	call := mixTask{name: "call", weight: 1, service: 25 * time.Millisecond, scatter: 1}
	stream := mixTask{name: "stream", weight: 1, service: 450 * time.Millisecond, scatter: 0.6}
	for _, tasks := range [][]mixTask{{call}, {call, stream}} {
		noticed := map[effect]int{}
		for _, effect := range []effect{harmless, crawls} {
			for seed := range uint64(runs) {
				m := mix{seed: seed, tasks: tasks, rate: 15 * float64(len(tasks)), callers: 64, effect: effect}
				cfg := m.config(t)
				cfg.Interval = time.Second
				if _, rep, _ := m.run(t, cfg); *rep.Faults[0].RecoveryMS != 0 {
					noticed[effect]++
				}
			}
		}
		t.Logf("calibration: with %d tasks, the faults have a recovery time in %v of %d runs", len(tasks), noticed, runs)
		if noticed[harmless] > runs*len(tasks)/20 || noticed[crawls] < runs*9/10 {
			t.Errorf("with %d tasks, too many recovery times are wrong", len(tasks))
		}
	}
}

// A slowdown of a dozen scattered calls is hard to see.  Two normal intervals must suffice in most runs.
func TestSlowdownShowsAfterFewNormalIntervals(t *testing.T) {
	t.Parallel()
	const runs = 40
	missed := 0
	call := mixTask{name: "call", weight: 1, service: 25 * time.Millisecond, scatter: 1.5}
	for seed := range uint64(runs) {
		m := mix{seed: seed, tasks: []mixTask{call}, rate: 3, callers: 64, effect: crawls}
		cfg := m.config(t)
		cfg.Interval = 5 * time.Second
		if _, rep, _ := m.run(t, cfg); *rep.Faults[0].RecoveryMS == 0 {
			missed++
		}
	}
	if missed > runs/3 {
		t.Errorf("the fault has no recovery time in %d of %d runs", missed, runs)
	}
}

// The service has no limit, so a search may end only at the generator's limit or at the highest rate.
func TestCalibrateCapacityOfMixes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for seed := range uint64(12) {
		m := randomMix(seed)
		m.callers, m.forGood = 64, false
		m.effect = []effect{harmless, pauses}[seed%2]
		cfg := m.config(t)
		cfg.Interval = time.Hour
		bystander := m.tasks[1]
		cfg.slo, _ = report.ParseSLO(fmt.Sprintf("max{%s}<%v", bystander.name, 2*bystander.service))
		search := &capacitySearch{cfg: &cfg, progress: withoutStages{}, execute: func(cfg *Config) (*run, *report.Report, error) {
			r, rep, _ := m.run(t, *cfg)
			return r, rep, nil
		}}
		result, err := search.find(CapacityOptions{MaxRate: 400, Precision: 0.2})
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		if err := result.WriteText(&text); err != nil {
			t.Fatal(err)
		}
		got := result.Searches[0]
		namesCallers := got.Limit == report.LimitGenerator && callersAskedFor(text.String()) > m.callers
		if got.Limit != report.LimitMaxRate && !namesCallers {
			t.Errorf("%+v: got the limit %q: %s", m, got.Limit, got.Detail)
		}
	}
}

// In a closed loop a slow task takes the callers from the others for a while, which is no effect of a fault.
func TestCalibrateMixesInAClosedLoop(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const mixes = 30
	var tasks, falseAlarms int
	for seed := range uint64(mixes) {
		m := randomMix(seed)
		m.rate, m.effect = 0, harmless
		m.callers = []int{8, 64}[seed%2]
		tasks += len(m.tasks)
		_, rep, _ := m.run(t, m.config(t))
		if got := *rep.Faults[0].RecoveryMS; got != 0 {
			falseAlarms++
			t.Logf("%+v: got %v ms", m, got)
		}
	}
	if falseAlarms > tasks/20 {
		t.Errorf("a harmless fault has a recovery time in %d of %d mixes", falseAlarms, mixes)
	}
}

// Workers have a queue of their own, which only the rare task that waits for its job can see.
func TestCapacityOfJobs(t *testing.T) {
	t.Parallel()
	const capacity = 20
	m := mix{seed: 1, rate: capacity, callers: 500, effect: harmless, tasks: []mixTask{
		{name: "order", weight: 19, service: 200 * time.Millisecond},
		{name: "until_shipped", weight: 1, service: 100 * time.Millisecond},
	}}
	cfg := m.config(t)
	cfg.Interval = time.Hour
	cfg.slo, _ = report.ParseSLO("p95{until_shipped}<30s")
	search := &capacitySearch{cfg: &cfg, progress: withoutStages{}, execute: func(cfg *Config) (*run, *report.Report, error) {
		m.tasks[1].growth = max(0, cfg.steps[0].Rate/capacity-1)
		r, rep, _ := m.run(t, *cfg)
		return r, rep, nil
	}}
	result, err := search.find(CapacityOptions{})
	if err != nil {
		t.Fatal(err)
	}
	within(t, "capacity", result.Searches[0].Rate, capacity, 0.05)
}
