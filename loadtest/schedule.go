package loadtest

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// errLoadEnded is why no more fault begins.
var errLoadEnded = errors.New("the load has ended")

// injector injects the faults of a run, into spawned processes or into a deployment.
type injector interface {
	fault.Injector
	// forgo is called in place of Inject, for targets that Resolve has returned too late.
	forgo(s fault.Spec, targets []string)
	// outage says how permanent faults have made calls impossible.  It is empty if they have not.
	outage(ctx context.Context) string
}

func (r *run) newInjector(load context.Context, rec *traffic.Recorder) injector {
	if r.testbed == nil {
		return newElsewhere(r.target)
	}
	onReplace := func(s fault.Spec, name string) func() { return r.onReplace(s, name, rec.Elapsed) }
	return newDeployer(testbedInjector{testbed: r.testbed, loadEnded: load.Done()}, onReplace)
}

// breakThings runs the fault schedule from the start of recording, and begins a phase for each step,
// spike and fault.  A fault that cannot be injected ends the run.  No fault begins after the load, but only
// the end of ctx interrupts a running fault.
func (r *run) breakThings(ctx, recording context.Context, rec *traffic.Recorder, cancel context.CancelCauseFunc) error {
	select {
	case <-rec.Started():
	case <-recording.Done():
		return nil
	}
	// The recording goes on after the load, until the slowest call has ended.
	load, endLoad := context.WithTimeoutCause(recording, r.cfg.Length()-rec.Elapsed(), errLoadEnded)
	defer endLoad()
	var steps sync.WaitGroup
	defer steps.Wait()
	steps.Go(func() { r.followSteps(load) })
	steps.Go(func() { r.spikes.follow(load) })
	if len(r.cfg.faults) == 0 {
		return nil
	}
	if r.injector == nil { // tests in simulated time bring their own
		r.injector = r.newInjector(load, rec)
	}
	in := &watched{injector: r.injector, load: load, rounds: map[fault.Spec]int{}, begins: r.beforeFault}
	err := fault.RunDuring(ctx, load, r.cfg.faults, r.cfg.Length(), r.cfg.Seed, in, func(e fault.Event) { r.onFault(e, rec.Elapsed()) })
	if err != nil {
		cancel(err)
	}
	return err
}

// watched is an injector that calls begins just before each fault is injected.
type watched struct {
	injector
	load   context.Context
	begins func(s fault.Spec, round int, targets []string)

	mu     sync.Mutex         // protects rounds, and orders the calls of begins
	rounds map[fault.Spec]int // number of rounds so far
}

// Resolve implements [fault.Injector].  It is called once per round, just before the injection.
func (w *watched) Resolve(ctx context.Context, s fault.Spec, rng *rand.Rand) ([]string, error) {
	targets, err := w.injector.Resolve(ctx, s, rng)
	if err != nil {
		return nil, err
	}
	if w.load.Err() != nil { // the fault has waited for its target, as for a new primary
		w.forgo(s, targets)
		return nil, context.Cause(w.load)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rounds[s]++
	w.begins(s, w.rounds[s], targets)
	return targets, nil
}

func (r *run) beforeFault(s fault.Spec, round int, targets []string) {
	entry := report.Fault{Spec: s.String(), Round: round, Targets: targets}
	r.beginSpan(entry, func() time.Duration { return r.phases.begins(s, round) })
	r.script.beforeDeployment(s)
}

// beginSpan begins the phase of a fault or a spike, and adds its entry to the report.
func (r *run) beginSpan(entry report.Fault, beginPhase func() time.Duration) {
	r.beginning.Lock()
	defer r.beginning.Unlock()
	entry.At = beginPhase().Seconds()
	entry.Healed = -1
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults = append(r.faults, entry)
}

// closeSpans gives each fault the end of its span, which is at the latest that of the recording.
// beginSpan has added the faults and their spans in the same order.
func (r *run) closeSpans(record traffic.Record) {
	for i, span := range r.phases.spans {
		end := min(cmp.Or(span.to, record.Total.To), record.Total.To)
		r.faults[i].Settled = end.Seconds()
		within := slices.IndexFunc(record.Phases, func(p traffic.Phase) bool { return p.From < end && end < p.To })
		if within >= 0 {
			r.faults[i].Stragglers = stragglersOf(within, record.Stragglers[end])
		}
	}
}

func (r *run) onFault(e fault.Event, at time.Duration) {
	r.phases.onFault(e)
	r.script.afterDeployment(e)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.progress.Fault(e)
	if e.Spec.Kind.IsRolling() {
		r.deployed = &e.Spec
	}
	for i := range r.faults {
		f := &r.faults[i]
		switch same := f.Spec == e.Spec.String() && f.Round == e.Round; {
		case same && e.Healed && e.Err == nil:
			f.Healed, f.HealedMS = at.Seconds(), millis(e.Took)
		case same && !e.Healed:
			// The event's own time includes the wait for a target, which came before f.At.
			f.TookMS = 1e3 * (at.Seconds() - f.At)
		}
	}
}

// onReplace adds a step to the rollout or rollback that runs.  The caller calls onReady when the step
// has succeeded.
func (r *run) onReplace(s fault.Spec, name string, elapsed func() time.Duration) (onReady func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	latest := len(r.faults) - 1
	for r.faults[latest].Spec != s.String() {
		latest--
	}
	steps := append(r.faults[latest].Replacements, report.Replacement{Target: name, At: elapsed().Seconds(), Ready: -1})
	r.faults[latest].Replacements = steps
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		steps[len(steps)-1].Ready = elapsed().Seconds()
	}
}

// awaitFaults returns the result of the schedule after the load, and explains a noticeable wait.
func (r *run) awaitFaults(result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-time.After(time.Second):
		r.stage("the load has ended: waiting for the faults that have begun")
		return <-result
	}
}

// doubtSchedule notes the faults that the load has not tested, or only in part.
func (r *run) doubtSchedule(loadLength time.Duration) {
	for _, s := range r.cfg.faults {
		if s.Kind == fault.Random {
			continue // its rounds are reported as the faults that they turn out to be
		}
		rounds := slices.DeleteFunc(slices.Clone(r.faults), func(f report.Fault) bool { return f.Spec != s.String() })
		if len(rounds) == 0 {
			// A run must not pass with a rollout or rollback that it has not tried.
			isFatal := s.Kind.IsRolling()
			r.problem(isFatal, "the fault %s never began, because the load ended before its turn: run for longer", s)
			continue
		}
		last := rounds[len(rounds)-1]
		unloaded := last.At + last.TookMS/1e3 - max(loadLength.Seconds(), last.At)
		if s.Kind.IsRolling() && unloaded >= 0.1 {
			r.problem(false, "the fault %s outlasted the load, so its last %.1f s ran without load: run for longer", s, unloaded)
		}
	}
}
