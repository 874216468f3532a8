package loadtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/counter"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/pyclient"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/topic"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// Progress receives the progress of a run.  Its methods are called one at a time and must not block
// for long.
type Progress interface {
	// Stage reports the current activity.
	Stage(text string)
	// Interval reports a completed interval of the load.
	Interval(i report.Interval, phase string)
	// Fault reports that a fault was injected or undone.
	Fault(e fault.Event)
	// Baseline reports a measured baseline.
	Baseline(b report.Baseline)
}

// run is the state of one run.
type run struct {
	cfg      *Config
	progress Progress
	id       uint64                  // part of every call id
	abort    context.CancelCauseFunc // cuts the run short

	testbed   *testbed // the testbed; nil if the target is external
	target    *target
	client    caller // makes the calls to target
	pythons   []*pyclient.Process
	script    *scriptRun // nil without a script
	started   time.Time
	journal   *ledger.Journal // nil: the servers keep no ledger files
	counter   *counter.Client // nil unless the target is a replicated counter, which has its own journal
	events    *events.Client  // nil unless the workload is publish
	topic     *topic.Topic
	phases    *phases
	spikes    *spikeSchedule
	injector  injector // nil until the schedule begins, and without faults
	control   *control // nil without --control
	rest      *rest    // nil unless the run is one of several trials on the same target
	finalRest *rest    // nil if nothing follows the load

	hasStockServers bool // the load calls a server that may have room for only a few connections

	beginning sync.Mutex // keeps the spans of phases and the entries of faults in the same order

	mu           sync.Mutex // protects what follows, and orders calls of progress
	faults       []report.Fault
	deployed     *fault.Spec     // the last rollout or rollback; nil if there was none
	failures     map[string]bool // the kinds of errors so far
	problems     []string
	warnings     []string
	causes       []error // the errors that the problems quote
	fatal        bool    // a problem that fails the run whatever its SLO
	isCutShort   bool    // an error or a signal has ended the load or the checks
	overloaded   bool    // like fatal, but a lower rate may pass
	isUnanswered bool    // no call has succeeded at the end, which counts as overloaded too
}

// Run executes a load test.  The report is nil if the run could not start.  If ctx ends early, or a
// fault cannot be injected or undone, the report says why the run was cut short: such a run proves
// nothing.
func Run(ctx context.Context, cfg *Config, progress Progress) (*report.Report, error) {
	cfg.warn(progress)
	if err := errors.Join(cfg.checkWorksOfSLO(), cfg.checkPhasesOfSLO(cfg.slo)); err != nil {
		return nil, err
	}
	return newRun(cfg, progress).execute(ctx)
}

func newRun(cfg *Config, progress Progress) *run {
	return &run{cfg: cfg, progress: progress, started: time.Now(), id: rand.Uint64(), failures: map[string]bool{}}
}

func (r *run) execute(ctx context.Context) (_ *report.Report, err error) {
	cfg := r.cfg
	ctx, r.abort = context.WithCancelCause(ctx)
	defer r.abort(nil)
	defer func() {
		if err != nil && ctx.Err() != nil { // the error is only a consequence of the cancellation
			err = fmt.Errorf("stopped before calls could be recorded: %w", context.Cause(ctx))
		}
		err = errors.Join(err, r.removeTopic(ctx), r.close())
	}()
	if err := cfg.checkPython(ctx); err != nil {
		return nil, err
	}
	if cfg.Control != "" {
		if r.control, err = listenControl(cfg.Control); err != nil {
			return nil, err
		}
		r.stage("control object: %s", r.control.daemon.URI(ControlObject))
	}
	if err := r.start(ctx); err != nil {
		return nil, err
	}
	on, members, err := r.check(ctx)
	if err != nil {
		return nil, err
	}
	return r.loadAndEvaluate(ctx, on, members)
}

// loadAndEvaluate is the part of a run that follows the preflight.
func (r *run) loadAndEvaluate(ctx context.Context, on endpoints, members []failover.Member) (*report.Report, error) {
	baselines, err := r.baselines(ctx)
	if err != nil {
		return nil, err
	}
	r.stage("generating load")
	m, err := r.measure(ctx, on)
	if err != nil {
		return nil, err
	}
	rep := r.report(ctx, m, members)
	rep.Baselines = compareBaselines(baselines, rep.Phases)
	if r.script != nil {
		r.concludeScript(ctx, m, rep)
	} else if r.cfg.Call != "" && m.short == nil {
		r.concludeCall(ctx, on)
	}
	r.evaluate(ctx, rep)
	return rep, nil
}

func (r *run) stage(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.progress.Stage(fmt.Sprintf(format, args...))
}

// maxFailures bounds how many kinds of errors get an example.
const maxFailures = 32

// onFailure shows the first error of each kind in full, since the report only counts them.
func (r *run) onFailure(kind string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.failures[kind] && len(r.failures) < maxFailures {
		r.failures[kind] = true
		// The text comes from the target, and must not pass for further lines of the output.
		lines := strings.FieldsFunc(fmt.Sprint(err), func(c rune) bool { return c == '\n' || c == '\r' })
		r.progress.Stage(fmt.Sprintf("first %q: %s", kind, strings.Join(lines, "; ")))
	}
}

// problem notes a reason not to trust the run.
func (r *run) problem(fatal bool, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.problems = append(r.problems, fmt.Sprintf(format, args...))
	r.fatal = r.fatal || fatal
	for _, arg := range args {
		if cause, ok := arg.(error); ok {
			r.causes = append(r.causes, cause)
		}
	}
}

// cutShort notes a problem that has ended the load or the checks.
func (r *run) cutShort(format string, args ...any) {
	r.problem(true, format, args...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isCutShort = true
}

// overload notes a problem that fails the run, and that too high a rate can cause.
func (r *run) overload(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.problems = append(r.problems, fmt.Sprintf(format, args...))
	r.overloaded = true
}

// start starts the target, or connects to it.
func (r *run) start(ctx context.Context) error {
	c := r.cfg
	nodes := c.NS
	var err error
	if c.spawn != nil {
		r.stage("starting %s", c.describeSpawn())
		if r.testbed, err = startTestbed(ctx, c, r.abort); err != nil {
			return err
		}
		nodes = r.testbed.nodes.Addresses()
		if c.hasTestServers() {
			c.ref = r.testbed.reference()
		}
	}
	if r.target, err = c.open(c.ref, nodes); err != nil {
		return err
	}
	if c.spawn != nil {
		r.target.kind, r.target.name = kindSpawned, c.Spawn
	}
	if c.hasScript() {
		return r.startScript(ctx)
	}
	if c.publishes() {
		return r.createTopic(ctx, nodes)
	}
	if r.client, err = r.startClients(ctx, nodes); err == nil && c.replicated() {
		r.counter = counter.NewClient(r.client, r.id, c.Callers)
	}
	return err
}

// check tries every kind of call, so that a broken workload is an error before the load starts.
func (r *run) check(ctx context.Context) (endpoints, []failover.Member, error) {
	t := r.target
	on := endpoints{
		object: r.client, counter: r.counter, python: len(r.pythons) > 0, failed: r.onFailure, names: t.names, run: r.id, method: r.cfg.method, args: r.cfg.args,
		topic: r.topic, script: r.script, breakdown: &t.breakdown,
	}
	if r.script != nil {
		return on, nil, r.prepareScript(ctx)
	}
	if r.rest != nil {
		for _, w := range r.cfg.works {
			if err := r.rest.await(ctx, w, w.kind().make(w, on)); err != nil {
				return on, nil, err
			}
		}
	}
	members, err := t.members(ctx)
	if err != nil {
		return on, nil, err
	}
	if len(members) == 0 {
		return on, nil, fmt.Errorf("%s: %w", t.name, failover.ErrNoMembers)
	}
	if r.testbed == nil {
		if _, err := newElsewhere(t).steps(ctx); err != nil {
			return on, nil, err
		}
	}
	on.uri = members[0].URI
	if !r.cfg.ViaRouter && slices.ContainsFunc(r.cfg.works, func(w Work) bool { return !w.kind().names && w.Kind != workPublish }) {
		for _, m := range members {
			t.breakdown.Expect(m.URI)
		}
	}
	r.planFinalRest(r.cfg.Call != "" && len(r.cfg.rollouts()) > 0)
	for _, w := range r.cfg.works {
		probed := on
		if w.Kind == workCall {
			probed.object = noIterators{on.object}
		}
		call := w.kind().make(w, probed)
		err := preflight(ctx, r.cfg.Timeout, call)
		if err == nil && r.finalRest != nil {
			err = r.finalRest.learn(ctx, r.cfg.Timeout, w, len(members), call)
		}
		if err != nil {
			if e, ok := errors.AsType[*python.Exception](err); ok && e.Is(python.AttributeError) && w.Kind != workCall {
				err = fmt.Errorf("%w: use --replicated if and only if the target is the replicated counter, and --call for your own object", err)
			}
			return on, nil, fmt.Errorf("preflight %s: %w", w, err)
		}
		if w.Kind == workCall {
			r.doubtOneway(ctx, members)
		}
	}
	return on, members, r.checkLedger(ctx, members)
}

// checkLedger finds out whether the target keeps a ledger.
func (r *run) checkLedger(ctx context.Context, members []failover.Member) error {
	if r.counter != nil {
		return nil
	}
	why := r.cfg.unledgered()
	if why == "" && r.testbed == nil && r.topic == nil {
		if err := r.target.hasLedger(ctx, members); err != nil {
			why = err.Error()
		} else {
			r.target.ledgers = &remoteLedgers{run: ^r.id, open: r.target.direct}
			r.target.ledgers.meet(ctx, members)
		}
	}
	if why == "" {
		r.journal = ledger.NewJournal(r.id, r.cfg.Callers)
		return nil
	}
	if name, needs := r.cfg.slo.NeedsLedger(); needs {
		return fmt.Errorf("--slo has %s, which needs a ledger: %s", name, why)
	}
	return nil
}

// measurement is the raw result of the load.
type measurement struct {
	started time.Time // the start of the recording
	record  traffic.Record
	summary traffic.Summary
	cpu     time.Duration // CPU time of this process and of the script, if any
	// short is why the run ended early or is invalid, such as a fault that could not be injected or
	// undone.
	short error
	// callersProviso follows any advice to raise --callers.
	callersProviso string
}

// measure generates the load and injects the faults concurrently.
func (r *run) measure(ctx context.Context, on endpoints) (*measurement, error) {
	c := r.cfg
	defer quietGC()()
	r.phases = &phases{settle: c.Settle, faulty: c.hasSpans(), marked: r.control != nil}
	first := r.phases.first(stepLabel(c.steps, 0))
	rec := traffic.NewRecorder(traffic.RecorderOptions{Interval: c.interval(), Works: texts(c.works), First: first, OnInterval: r.onInterval, TimedOut: c.hasTimedOut})
	r.phases.begin, r.phases.endSpan = rec.Begin, rec.EndSpan
	r.spikes = newSpikeSchedule(r, rec)
	var works []traffic.Work
	for _, w := range c.works {
		works = append(works, r.spikes.guard(w.traffic(on)))
	}

	load, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	faults := make(chan error, 1) // one result, read once
	recording, stopFaults := context.WithCancel(load)
	defer stopFaults()
	endControl, err := r.serveControl(rec, cancel)
	if err != nil {
		return nil, err
	}
	defer endControl()
	go func() { faults <- r.breakThings(ctx, recording, rec, cancel) }()

	m := &measurement{}
	before := cpuTime()
	summary, err := traffic.Run(load, c.load(), works, rec, r.journal)
	m.cpu = cpuTime() - before
	if r.script != nil {
		m.cpu += r.script.Usage().CPU
	}
	r.phases.end()
	stopFaults()
	m.started = time.Now().Add(-rec.Elapsed())
	loadLength := min(rec.Elapsed(), c.Length())
	broken := r.awaitFaults(faults)
	switch {
	case ctx.Err() != nil && errors.Is(broken, context.Cause(ctx)):
		m.short = broken
	case ctx.Err() != nil && broken != nil:
		m.short = fmt.Errorf("%w; %w", context.Cause(ctx), broken)
	case ctx.Err() != nil:
		m.short = context.Cause(ctx)
	case broken != nil:
		m.short = broken
	case err != nil && !errors.Is(err, errStopped):
		return nil, err
	}
	if m.short == nil {
		r.doubtSchedule(loadLength)
	}
	m.summary, m.record = summary, rec.Record()
	r.closeSpans(m.record)
	return m, nil
}

func (c *Config) hasTimedOut(kind string, took time.Duration) bool {
	return report.HasTimedOut(kind, took, c.Timeout)
}

// serveControl serves the control object, if the run has one, until end is called.
func (r *run) serveControl(rec *traffic.Recorder, cancel context.CancelCauseFunc) (end func(), err error) {
	if r.control == nil {
		return func() {}, nil
	}
	r.control.begun, r.control.mark = rec.Started(), r.phases.begun
	r.control.stop = func() { cancel(errStopped) }
	return r.control.serve()
}

func (r *run) onInterval(i traffic.Interval) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.progress.Interval(interval(i), i.PhaseName)
}

// followSteps begins a phase with each step of the load.
func (r *run) followSteps(ctx context.Context) {
	for i, s := range r.cfg.steps {
		if i == len(r.cfg.steps)-1 {
			return
		}
		t := time.NewTimer(s.For)
		select {
		case <-t.C:
			r.phases.nextStep(stepLabel(r.cfg.steps, i+1))
		case <-ctx.Done():
			t.Stop()
			return
		}
	}
}

// stepLabel names a step; it is empty if there is only one.
func stepLabel(steps []traffic.Step, i int) string {
	if len(steps) < 2 {
		return ""
	}
	return fmt.Sprintf("%d: %g/s", i+1, steps[i].Rate)
}

func (r *run) close() error {
	if r.control != nil {
		r.control.daemon.Close()
	}
	for _, p := range r.pythons {
		p.Close()
	}
	var err error
	if r.script != nil {
		r.abandonChecks()
		err = r.script.close()
	}
	if r.events != nil {
		r.events.Close()
	}
	if r.target != nil {
		r.target.close()
	}
	if r.testbed != nil {
		return errors.Join(err, r.testbed.close())
	}
	return err
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// needsPython reports whether the run starts a Python process.
func (c *Config) needsPython() bool {
	spawnsPython := c.spawn != nil && c.spawn.Python > 0
	return spawnsPython || c.hasScript() || c.pythonClients() || slices.Contains(c.Baseline, baselinePyro5)
}
