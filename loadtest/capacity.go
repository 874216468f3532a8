package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/search"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/traffic"
)

// The defaults of a capacity search.
const (
	DefaultStartRate = 100
	DefaultMaxRate   = 10_000_000
	DefaultPrecision = 0.05
)

// CapacityOptions configure [FindCapacity].  The zero value is useful.
type CapacityOptions struct {
	// MaxRate is the highest rate to try, in calls per second.  Zero means [DefaultMaxRate].
	MaxRate float64
	// Precision ends a search once a failing rate is within this fraction of a passing one.  It is
	// 0.01 to 1; zero means [DefaultPrecision].
	Precision float64
	// Overload adds trials without faults beyond the capacity, up to this multiple of it.  It is above
	// 1 and at most 10; zero means none.
	Overload float64
}

const (
	maxOverload = 10
	// minTrialCalls is the fewest calls in a trial below one call per second.  With fewer, a
	// growing backlog would not show.
	minTrialCalls = 20
)

func (o CapacityOptions) search(c *Config) search.Options {
	opts := search.Options{
		Start: DefaultStartRate, Max: cmp.Or(o.MaxRate, DefaultMaxRate), Precision: cmp.Or(o.Precision, DefaultPrecision),
		Min: min(max(search.Round(minTrialCalls/c.Length().Seconds()), 0.01), 1),
	}
	if len(c.steps) > 0 {
		opts.Start = c.steps[0].Rate
	}
	return opts
}

// Check returns all reasons why [FindCapacity] would refuse these options with c, joined.
func (o CapacityOptions) Check(c *Config) error {
	_, err := c.slo.ForCapacity(true)
	errs := []error{err}
	refuse := func(wrong bool, format string, args ...any) {
		if wrong {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	opts := o.search(c)
	condition, needsFaults := c.slo.NeedsFaults()
	refuse(len(c.slo) == 0, "no --slo: give the conditions that must hold, such as --slo 'p99<50ms'")
	refuse(needsFaults && len(c.faults) == 0, "--slo has %s, which needs a --fault", condition)
	refuse(len(c.steps) > 1 || opts.Start < opts.Min, "--rate is %q: give one rate of at least %g, at which the search starts", c.Rate, opts.Min)
	refuse(!(opts.Max >= opts.Min && opts.Max <= DefaultMaxRate), "--max-rate is %v: give %g to %d", opts.Max, opts.Min, DefaultMaxRate)
	refuse(!(opts.Precision >= 0.01 && opts.Precision <= 1), "--precision is %.3g%%: give 1%% to 100%%", 100*opts.Precision)
	refuse(o.Overload != 0 && !(o.Overload > 1 && o.Overload <= maxOverload), "--overload is %v: give a multiple of the capacity above 1, and at most %d", o.Overload, maxOverload)
	refuse(len(c.Baseline) > 0, "a capacity search measures no baseline: remove that setting")
	refuse(len(c.Next) > 0, `a capacity search measures one version: leave out --next, or test the deployment with "loadtest run"`)
	refuse(len(c.Spike) > 0, `a capacity search has no spikes: remove that setting, or test the spike with "loadtest run"`)
	refuse(c.Control != "", "a capacity search has no control object: remove that setting")
	for _, f := range c.faults {
		refuse(isPermanent(f) && c.spawn == nil, "--fault %s would take down one more process in each trial: add +DURATION to restart it", f)
	}
	return errors.Join(errs...)
}

// isPermanent reports whether a fault leaves its process down.
func isPermanent(f fault.Spec) bool {
	return (f.Kind == fault.Kill || f.Kind == fault.Stop) && f.Duration == 0
}

// FindCapacity searches for the highest rate at which the SLO holds: first without faults, and then
// with those of cfg, if any, up to the capacity without them.  It starts at the rate of cfg.  Each
// trial is a [Run], so a spawned target starts afresh each time.  Any other target first gets time to
// work off the previous trial.
//
// The report is nil if no trial could run.  Later errors, and the end of ctx, become problems of a
// report with the trials so far.
func FindCapacity(ctx context.Context, cfg *Config, opts CapacityOptions, progress Progress) (*report.Capacity, error) {
	cfg.warn(progress)
	if err := opts.Check(cfg); err != nil {
		return nil, err
	}
	withFaults, _ := cfg.slo.ForCapacity(len(cfg.faults) > 0) // Check has already tested for an error
	if err := errors.Join(cfg.checkWorksOfSLO(), cfg.checkPhasesOfSLO(withFaults)); err != nil {
		return nil, err
	}
	var between *rest
	if cfg.spawn == nil {
		if _, err := DryRun(ctx, cfg); err != nil { // a misspelled fault target must not wait for the second search
			return nil, err
		}
		between = newRest(cfg, progress)
	}
	execute := func(cfg *Config) (*run, *report.Report, error) {
		r := newRun(cfg, withoutStages{progress})
		r.rest = between
		rep, err := r.execute(ctx)
		return r, rep, err
	}
	return (&capacitySearch{cfg: cfg, progress: progress, execute: execute}).find(opts)
}

// capacitySearch is the state of [FindCapacity].
type capacitySearch struct {
	cfg      *Config
	progress Progress
	execute  func(*Config) (*run, *report.Report, error)
	result   *report.Capacity
	trials   int // number of runs that gave a report
}

func (c *capacitySearch) find(opts CapacityOptions) (*report.Capacity, error) {
	c.result = &report.Capacity{Schema: report.CapacitySchema, Name: c.cfg.Name, Command: c.cfg.Command, Problems: []string{}}
	bounds := opts.search(c.cfg)
	err := c.search(nil, bounds)
	found := err == nil
	if found && len(c.cfg.faults) > 0 {
		err = c.searchWithFaults(bounds)
	}
	// Overload comes last, since an external target may need long to work it off.
	if found && opts.Overload > 0 && (err == nil || errors.Is(err, errNoRate)) {
		err = errors.Join(err, c.overload(opts.Overload, bounds))
	}
	if c.trials == 0 {
		return nil, err
	}
	if err != nil {
		c.result.Problems = append(c.result.Problems, strings.Split(err.Error(), "\n")...)
	}
	c.result.OK = err == nil
	return c.result, nil
}

var errNoRate = errors.New("no rate meets the SLO")

// configure returns the configuration of the trials under the given faults, and their empty search.
func (c *capacitySearch) configure(faults []fault.Spec) (Config, report.Search, error) {
	cfg := *c.cfg
	// Both searches use the fault-injecting proxy if one needs it, so that only the faults differ.
	cfg.faults, cfg.proxied = faults, c.cfg.linkFaults()
	var err error
	cfg.slo, err = cfg.slo.ForCapacity(len(faults) > 0)
	return cfg, report.Search{
		Faults: texts(faults), SLO: strings.Join(texts(cfg.slo), ","), DeadlineMS: millis(cfg.deadline()), Trials: []report.Trial{},
	}, err
}

// deadline is the latency up to which a call is answered in time.
func (c *Config) deadline() time.Duration {
	if limit, ok := c.slo.Deadline(); ok {
		return limit
	}
	return c.Timeout
}

// search adds the search under the given faults to the result.
func (c *capacitySearch) search(faults []fault.Spec, opts search.Options) error {
	cfg, s, err := c.configure(faults)
	if err != nil {
		return err
	}
	err = search.Run(&s, opts, func(rate float64) (report.Trial, error) { return c.trial(cfg, s.Title(), rate) })
	c.result.Searches = append(c.result.Searches, s)
	if err == nil && s.Rate == 0 {
		err = fmt.Errorf("%w %s: %s", errNoRate, s.Title(), s.Detail)
		if opts.Min == 1 {
			err = fmt.Errorf("%w; lower rates need a --duration above %ds", err, minTrialCalls)
		}
	}
	return err
}

// searchWithFaults adds the second search.  Faults add no capacity, so the result of the first
// search is its upper bound.
func (c *capacitySearch) searchWithFaults(opts search.Options) error {
	without := c.result.Searches[0]
	opts.Start, opts.Max = without.Rate, without.Rate
	if err := c.search(c.cfg.faults, opts); err != nil {
		return err
	}
	if s := &c.result.Searches[1]; s.Limit == report.LimitMaxRate {
		s.Limit, s.Detail = without.Limit, fmt.Sprintf("the SLO holds at %s calls/s, the result without faults", search.Format(s.Rate))
	}
	return nil
}

// overload adds trials beyond the capacity to the search without faults.
func (c *capacitySearch) overload(factor float64, opts search.Options) error {
	cfg, _, err := c.configure(nil)
	if err != nil {
		return err
	}
	s := &c.result.Searches[0]
	if s.Rate*factor > opts.Max {
		c.result.Problems = append(c.result.Problems, fmt.Sprintf("--max-rate ends the overload before %g times the capacity", factor))
	}
	for _, rate := range search.Overload(s.Rate, factor, opts) {
		t, err := c.trial(cfg, "in overload", rate)
		if err != nil {
			return err
		}
		s.Trials = append(s.Trials, t)
	}
	return nil
}

// trial runs the load at one rate, and reports its progress.
func (c *capacitySearch) trial(cfg Config, title string, rate float64) (report.Trial, error) {
	name := fmt.Sprintf("trial %d, %s calls/s %s", c.trials+1, search.Format(rate), title)
	c.progress.Stage(name)
	t, err := c.measure(cfg, rate)
	if err != nil {
		return t, fmt.Errorf("%s: %w", name, err)
	}
	c.progress.Stage("  " + t.String())
	return t, nil
}

// measure runs one trial.  Overload only fails the trial.  Anything else that fails the run is an
// error: a search must not hide a lost call by settling for a lower rate.
func (c *capacitySearch) measure(cfg Config, rate float64) (report.Trial, error) {
	cfg.steps = []traffic.Step{{Rate: rate, For: cfg.Length()}}
	cfg.fitCallers()
	cfg.trial = c.trials
	r, rep, err := c.execute(&cfg)
	if err != nil {
		return report.Trial{}, err
	}
	c.trials++
	if c.trials == 1 {
		c.result.Started, c.result.Environment, c.result.Target, c.result.Load = rep.Started, rep.Environment, rep.Target, rep.Load
	}
	if r.fatal {
		return report.Trial{}, errors.New(strings.Join(rep.Problems, "; "))
	}
	for _, check := range cfg.slo.OnLedger().Judge(rep) {
		if !check.OK {
			return report.Trial{}, fmt.Errorf("the ledger violates %s: got %s", check.Want, check.Got)
		}
	}
	t := rep.Trial(rate)
	t.Goodput, err = rep.Goodput(cfg.deadline())
	return t, err
}

// withoutStages drops the stages of a run, which are the same in each trial.
type withoutStages struct{ Progress }

func (withoutStages) Stage(string) {}

func texts[T fmt.Stringer](values []T) []string {
	list := make([]string, len(values))
	for i, v := range values {
		list[i] = v.String()
	}
	return list
}
