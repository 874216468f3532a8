package loadtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/script"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

const (
	importTimeout = time.Minute
	// A task may make several calls, and the one that times out should end it with an error of its own.  So
	// a task is cut off only after this many times the timeout of a call.
	timeoutsPerTask = 2
)

// scriptRun is the part of a run that concerns its script.
type scriptRun struct {
	*script.Script // nil until it has been imported

	secretDir *spawn.Dir // nil without a secret
	log       *os.File   // nil without --logs

	expected map[string]*atomic.Int64 // expected exceptions after the warm-up, by task
	servers  int                      // how many servers an external TARGET had before the load
	checks   []report.Check           // the finished checks
	coverage versionCoverage          // needs no lock, since rollouts run one at a time

	isAbandoned bool // whether the unfinished checks were told to clean up
}

// startScript imports the script, whose tasks become the works of the run.
func (r *run) startScript(ctx context.Context) error {
	c := r.cfg
	if r.testbed == nil {
		r.target.kind, r.target.name = kindScript, c.Script
	}
	s := &scriptRun{expected: map[string]*atomic.Int64{}}
	r.script = s
	opts := script.Options{
		Path: c.Script, Python: c.Python, Processes: max(c.Processes, 1), NoPin: c.NoPin,
		ImportTimeout: importTimeout, TaskTimeout: timeoutsPerTask * c.Timeout,
		// The trials of a search may share a service, so each needs its own seed to draw new ids.
		Seed:  c.Seed + uint64(c.trial)<<32,
		Show:  func(line string) { r.stage("%s: %s", filepath.Base(c.Script), line) },
		Ended: r.abort,
	}
	var err error
	if opts.Env, err = r.scriptEnv(); err != nil {
		return err
	}
	if c.Logs != "" {
		if s.log, err = openLog(c.Logs, filepath.Base(c.Script)); err != nil {
			return fmt.Errorf("--logs: %w", err)
		}
		opts.Log = s.log
	}
	r.stage("importing %s", c.Script)
	if s.Script, err = script.Start(ctx, opts); err != nil {
		return err
	}
	c.works = nil
	for _, task := range s.Tasks {
		c.works = append(c.works, Work{Kind: workTask + ":" + task.Name, Weight: task.Weight})
		s.expected[task.Name] = new(atomic.Int64)
	}
	if err := c.checkWorksOfSLO(); err != nil {
		return err
	}
	return r.spareStockServers(ctx)
}

func openLog(dir, name string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

// scriptEnv returns the variables with which pc.connect() in the script reaches the nodes of the run.
func (r *run) scriptEnv() ([]string, error) {
	c := r.cfg
	timeout := "PCLUSTER_TIMEOUT=" + c.Timeout.String()
	if r.testbed != nil {
		return append(r.testbed.programEnv(c.loadIdentity), timeout), nil
	}
	env := append(slices.Clone(c.PythonEnv), timeout, "PCLUSTER_CONTEXT=", "PCLUSTER_NS="+strings.Join(c.NS, ","))
	secret, _ := c.Nodes.Handshake.(string)
	if secret == "" {
		return env, nil
	}
	// The user's file may be a pipe that has been read, so the script gets a private copy.
	var err error
	if r.script.secretDir, err = spawn.TempDir("pyro-cluster-loadtest-"); err != nil {
		return nil, err
	}
	path := filepath.Join(r.script.secretDir.Path, "secret")
	return append(env, "PCLUSTER_SECRET_FILE="+path), os.WriteFile(path, []byte(secret), 0o600)
}

// prepareScript begins the checks, and then tries each task.
func (r *run) prepareScript(ctx context.Context) error {
	c, s := r.cfg, r.script
	if r.testbed == nil {
		if _, err := newElsewhere(r.target).steps(ctx); err != nil {
			return err
		}
	}
	if r.testbed == nil && c.Target != "" {
		var err error
		if s.servers, err = r.target.countServers(ctx); err != nil {
			return err
		}
	}
	for i, name := range s.Checks {
		r.stage("beginning %s", name)
		if err := s.BeginCheck(ctx, i); err != nil {
			return fmt.Errorf("the check %s failed before the load: %v", name, err)
		}
	}
	r.planFinalRest(len(s.Checks) > 0 || len(c.rollouts()) > 0)
	for _, w := range c.works {
		err := preflight(ctx, c.Timeout, r.probeTask(w, script.Wrong))
		if err == nil && r.finalRest != nil {
			err = r.finalRest.learn(ctx, c.Timeout, w, restSamples, r.probeTask(w, script.Wrong, script.Raised))
		}
		if err != nil {
			return fmt.Errorf("preflight %s: %w", w, err)
		}
	}
	s.StartMeters()
	return nil
}

// probeTask returns a function that runs a task outside of the load.  The given outcomes count as
// success, since they show that the service answers.  A wrong answer fails the run all the same.
func (r *run) probeTask(w Work, answers ...script.Outcome) func(context.Context, ledger.ID) error {
	return func(ctx context.Context, _ ledger.ID) error {
		result := r.script.Run(ctx, w.String())
		if slices.Contains(answers, result.Outcome) {
			return nil
		}
		return result.Err()
	}
}

func makeTask(w Work, on endpoints) func(context.Context, ledger.ID) error {
	task := w.String()
	expected := on.script.expected[task]
	return func(ctx context.Context, _ ledger.ID) error {
		result := on.script.Run(ctx, task)
		if result.Outcome == script.Expected && !traffic.InWarmup(ctx) {
			expected.Add(1)
		}
		if err := result.Err(); err != nil {
			return fmt.Errorf("%s: %w", task, err)
		}
		return nil
	}
}

// concludeScript finishes the checks, unless the run was cut short, and adds the script's part to the report.
func (r *run) concludeScript(ctx context.Context, m *measurement, rep *report.Report) {
	usage := r.script.Usage() // read before the checks, so that it covers only the load
	if m.short == nil {
		r.finishChecks(ctx)
	}
	r.abandonChecks()
	r.reportScript(rep, usage)
}

// finishChecks lets the service come to rest, and then finishes the checks, the last one first.
func (r *run) finishChecks(ctx context.Context) {
	s := r.script
	if r.finalRest == nil {
		return
	}
	if err := r.awaitQuiet(ctx); err != nil {
		r.cutShort("the run could not be finished: %v", err)
		return
	}
	for i, name := range slices.Backward(s.Checks) {
		r.stage("finishing %s", name)
		check := report.Check{Want: name, Got: "passed", OK: true}
		err := s.FinishCheck(ctx, i)
		if ctx.Err() != nil {
			r.cutShort("cut short in the check %s: %v", name, context.Cause(ctx))
			return
		}
		if err != nil {
			check = report.Check{Want: name, Got: err.Error()}
			r.problem(true, "the check %s failed: %v; %s", name, err, s.describeCounts())
		}
		s.checks = slices.Insert(s.checks, 0, check)
	}
}

// awaitQuiet returns when the restarted servers serve, and nothing that the load has started still runs.
func (r *run) awaitQuiet(ctx context.Context) error {
	s := r.script
	if err := r.awaitServers(ctx); err != nil {
		return err
	}
	if err := r.awaitFinalRest(ctx, func(w Work) probe { return r.probeTask(w, script.Wrong, script.Raised) }); err != nil {
		return err
	}
	r.tryLastVersion(ctx, func(w Work) probe { return r.probeTask(w, script.Wrong) })
	s.coverage.end(s.Counts())
	waiting, cancel := context.WithTimeout(ctx, r.finalRest.recoveryTimeout)
	defer cancel()
	if running := s.AwaitTasks(waiting); running > 0 {
		return fmt.Errorf("%d tasks still ran %v after the load: give everything that they wait for a timeout", running, r.finalRest.recoveryTimeout)
	}
	return nil
}

// awaitServers waits for the servers that faults have restarted.
func (r *run) awaitServers(ctx context.Context) error {
	if r.testbed != nil {
		return r.testbed.awaitPrograms(ctx)
	}
	if r.cfg.Target == "" || r.injector == nil {
		return nil
	}
	mayEndServer := func(f fault.Spec) bool { return isPermanent(f) && !meansOnlyNodes(f.Target) }
	mayStayMissing := slices.ContainsFunc(r.cfg.faults, mayEndServer) || r.injector.outage(ctx) != ""
	if mayStayMissing {
		return nil
	}
	err := poll(ctx, func(ctx context.Context) error {
		servers, err := r.target.countServers(ctx)
		if err == nil && servers < r.script.servers {
			return fmt.Errorf("%s has %d servers, and had %d before the faults", r.cfg.Target, servers, r.script.servers)
		}
		return err
	})
	// The command that ends a node may take down its whole machine, and a server with it.
	if err != nil && ctx.Err() == nil && slices.ContainsFunc(r.cfg.faults, isPermanent) {
		r.warnings = append(r.warnings, fmt.Sprintf("the run was finished although servers were missing: %v", err))
		return nil
	}
	return err
}

// countServers returns the number of processes that serve an external target now.
func (t *target) countServers(ctx context.Context) (int, error) {
	servers, err := t.servers(ctx)
	return countAlive(servers), err
}

func (s *scriptRun) describeCounts() string {
	counts := s.Counts()
	var parts []string
	for _, task := range s.Tasks {
		n := counts[task.Name]
		parts = append(parts, fmt.Sprintf("%s has ok=%d expected=%d unknown=%d failed=%d", task.Name, n.OK, n.Expected, n.Unknown, n.Failed))
	}
	return strings.Join(parts, ", ")
}

// reportScript adds the script's part to a report.  usage covers only the load.
func (r *run) reportScript(rep *report.Report, usage script.Usage) {
	c, s := r.cfg, r.script
	rep.Script = &report.Script{Path: c.Script, Processes: max(c.Processes, 1), WrongAnswers: s.WrongAnswers(), Checks: s.checks}
	rep.Script.UnfinishedChecks = s.Checks[:len(s.Checks)-len(s.checks)] // the last one finishes first
	rep.Warnings = append(rep.Warnings, s.coverage.warnings...)
	for _, task := range s.TasksWithUnreadStreams() {
		rep.Warnings = append(rep.Warnings, task+" returned a remote stream from which no item was requested, so the run has not tested "+
			"the stream's items, and would miss its errors: read the stream in the task, as in list(stream)")
	}
	counts := s.Counts()
	for i, task := range s.Tasks {
		n := counts[task.Name]
		rep.Script.Tasks = append(rep.Script.Tasks, report.Task{Name: task.Name, OK: n.OK, Expected: n.Expected, Unknown: n.Unknown, Failed: n.Failed})
		rep.Works[i].Expected = s.expected[task.Name].Load()
	}
	rep.Attempts = nil // the generator does not see the calls of a task
	for _, w := range rep.Script.WrongAnswers {
		assert := strings.TrimSuffix(w.Code+": "+w.Message, ": ")
		r.problem(true, "%s got a wrong answer in %d of its runs, at %s:%d: %s (first with random.Random(%d), under --seed %d)",
			w.Task, w.Count, w.File, w.Line, assert, w.Seed, c.Seed)
	}

	rep.Generator.Saturated = usage.Saturated
	if usage.Saturated {
		remedy := "raise --processes, up to the number of idle cores"
		if !c.NoPin && runtime.GOOS == "linux" {
			remedy += ", or pass --no-pin if the tasks start programs or compute in native code"
		}
		if isStarved := usage.PeakShare < 0.5; isStarved {
			remedy = "other programs took the rest, so use a machine with idle cores"
		}
		r.problem(false, "the generator was saturated, so rates and latencies are its own, and the service may be faster. "+
			"The tasks waited for their Python process, which got up to %.0f%% of a core: %s", 100*usage.PeakShare, remedy)
	}
}

// abandonChecks lets the checks that have not finished clean up, while the service still runs.
func (r *run) abandonChecks() {
	s := r.script
	if s.Script == nil || s.isAbandoned || len(s.checks) == len(s.Checks) {
		return
	}
	s.isAbandoned = true
	r.stage("running the finally blocks of the checks; a second Ctrl-C skips them")
	if err := s.AbandonChecks(); err != nil {
		r.stage("a check could not clean up: %v", err)
	}
}

func (s *scriptRun) close() error {
	var errs []error
	if s.Script != nil {
		s.Close()
	}
	if s.log != nil {
		errs = append(errs, s.log.Close())
	}
	if s.secretDir != nil {
		errs = append(errs, s.secretDir.Remove())
	}
	return errors.Join(errs...)
}
