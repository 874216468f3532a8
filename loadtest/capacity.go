package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/loadtest/fault"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/search"
	"github.com/pyro-cluster/pyro-cluster/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest/traffic"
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
}

func (o CapacityOptions) search(c *Config) search.Options {
	opts := search.Options{
		Start: DefaultStartRate, Max: cmp.Or(o.MaxRate, DefaultMaxRate), Precision: cmp.Or(o.Precision, DefaultPrecision), Callers: c.Callers,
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
	refuse(len(c.steps) > 1 || opts.Start < search.MinRate, "--rate is %q: give one rate of at least %d, at which the search starts", c.Rate, search.MinRate)
	refuse(!(opts.Max >= search.MinRate && opts.Max <= DefaultMaxRate), "--max-rate is %v: give %d to %d", opts.Max, search.MinRate, DefaultMaxRate)
	refuse(!(opts.Precision >= 0.01 && opts.Precision <= 1), "--precision is %.3g%%: give 1%% to 100%%", 100*opts.Precision)
	refuse(len(c.Baseline) > 0, "a capacity search measures no baseline: remove that setting")
	refuse(c.Control != "", "a capacity search has no control object: remove that setting")
	for _, f := range c.faults {
		permanent := (f.Kind == fault.Kill || f.Kind == fault.Stop) && f.Duration == 0
		refuse(permanent && c.spawn == nil, "--fault %s would take down one more process in each trial: add +DURATION to restart it", f)
	}
	return errors.Join(errs...)
}

// FindCapacity searches for the highest rate at which the SLO holds: first without faults, and then
// with those of cfg, if any.  It starts at the rate of cfg.  Each trial is a [Run], so a spawned
// target starts afresh each time.
//
// The report is nil if no trial could run.  Later errors, and the end of ctx, become problems of a
// report with the trials so far.
func FindCapacity(ctx context.Context, cfg *Config, opts CapacityOptions, progress Progress) (*report.Capacity, error) {
	cfg.warn(progress)
	if err := opts.Check(cfg); err != nil {
		return nil, err
	}
	if cfg.spawn == nil { // a misspelled fault target must not wait for the second search
		if _, err := DryRun(ctx, cfg); err != nil {
			return nil, err
		}
	}
	c := &capacitySearch{cfg: cfg, progress: progress, result: &report.Capacity{
		Schema: report.CapacitySchema, Name: cfg.Name, Command: cfg.Command, Problems: []string{},
	}}
	bounds := opts.search(cfg)
	rate, err := c.search(ctx, nil, bounds)
	if err == nil && len(cfg.faults) > 0 {
		bounds.Start = rate
		_, err = c.search(ctx, cfg.faults, bounds)
	}
	if c.trials == 0 {
		return nil, err
	}
	if err != nil {
		c.result.Problems = append(c.result.Problems, err.Error())
	}
	c.result.OK = err == nil
	return c.result, nil
}

// capacitySearch is the state of [FindCapacity].
type capacitySearch struct {
	cfg      *Config
	progress Progress
	result   *report.Capacity
	trials   int // number of runs that gave a report
}

// search adds the search under the given faults to the result, and returns the rate that it found.
func (c *capacitySearch) search(ctx context.Context, faults []fault.Spec, opts search.Options) (rate float64, err error) {
	cfg := *c.cfg
	// Both searches use the fault-injecting proxy if one needs it, so that only the faults differ.
	cfg.faults, cfg.proxied = faults, c.cfg.linkFaults()
	if cfg.slo, err = cfg.slo.ForCapacity(len(faults) > 0); err != nil {
		return 0, err
	}
	s := report.Search{Faults: texts(faults), SLO: strings.Join(texts(cfg.slo), ","), Trials: []report.Trial{}}
	err = search.Run(&s, opts, func(rate float64) (report.Trial, error) {
		name := fmt.Sprintf("trial %d, %.0f calls/s %s", c.trials+1, rate, s.Title())
		c.progress.Stage(name)
		t, err := c.trial(ctx, cfg, rate)
		if err != nil {
			return t, fmt.Errorf("%s: %w", name, err)
		}
		c.progress.Stage("  " + t.String())
		return t, nil
	})
	c.result.Searches = append(c.result.Searches, s)
	if err == nil && s.Rate == 0 {
		err = fmt.Errorf("no rate meets the SLO %s: %s", s.Title(), s.Detail)
	}
	return s.Rate, err
}

// trial runs the load at one rate.  Overload only fails the trial.  Anything else that fails the run
// is an error: a search must not hide a lost call by settling for a lower rate.
func (c *capacitySearch) trial(ctx context.Context, cfg Config, rate float64) (report.Trial, error) {
	cfg.steps = []traffic.Step{{Rate: rate, For: cfg.Length()}}
	r := newRun(&cfg, withoutStages{c.progress})
	rep, err := r.execute(ctx)
	if err != nil {
		return report.Trial{}, err
	}
	if c.trials++; c.trials == 1 {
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
	return rep.Trial(rate), nil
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
