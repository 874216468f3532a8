package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
	"github.com/pyro-cluster/pyro-cluster/loadtest"
)

// capacityFlags are the flags of a capacity search.
type capacityFlags struct {
	runFlags
	maxRate   int
	precision string
	overload  float64
}

func newLoadtestCapacity(e *env.Env) *cobra.Command {
	f := &capacityFlags{Settings: loadtest.Defaults()}
	cmd := &cobra.Command{
		Use:   "capacity [SCRIPT.py] [TARGET]",
		Short: "Find the highest rate that meets an SLO, with and without faults",
		Long: `capacity searches for the highest rate that meets --slo: first without faults, then with those of --fault. It takes the scripts, targets and
faults of "loadtest run", and needs 10 to 20 trials for each search. The search overloads the target, so use --max-rate to protect a shared
deployment.

The exit code is 1 if no rate meets the SLO, or if any trial gets a wrong answer, fails a check, or loses or duplicates calls.
See docs/operate/loadtest.md.`,
		Example: `  pyro-cluster loadtest capacity --spawn nodes=3,replicas=3 --slo 'p99<50ms,lost=0' --fault kill:replica@2s+2s,every=5s --html capacity.html
  pyro-cluster loadtest capacity --call 'PYRONAME:bank balance user{{random:1000}}' --slo 'p99<20ms' --max-rate 5000`,
		Args: optionalTarget,
		RunE: func(cmd *cobra.Command, args []string) error { return f.search(e, cmd, args) },
	}
	flags := cmd.Flags()
	f.addShared(flags)
	// These flags exist only so that a search can explain why it refuses them.
	flags.Lookup("next").Hidden = true
	flags.Lookup("spike").Hidden = true
	flags.StringVar(&f.Rate, "rate", "", fmt.Sprintf("`rate` of the first trial, in calls per second (default %d)", loadtest.DefaultStartRate))
	flags.DurationVar(&f.Duration, "duration", f.Duration, "length of each trial, without the warm-up")
	flags.IntVar(&f.maxRate, "max-rate", 0, "highest `rate` to try, in calls per second (default: no limit)")
	flags.StringVar(&f.precision, "precision", fmt.Sprintf("%g%%", 100*loadtest.DefaultPrecision), "stop when a failing rate is within this `percentage` of a passing one")
	flags.Float64Var(&f.overload, "overload", 0, "after the search, run more trials at up to this `multiple` of the capacity (at most 10).  The report plots the calls that were answered within the SLO's latency limit, or else within --timeout")
	return cmd
}

func (f *capacityFlags) options(cfg *loadtest.Config) (loadtest.CapacityOptions, error) {
	percent, err := strconv.ParseFloat(strings.TrimSpace(strings.TrimSuffix(f.precision, "%")), 64)
	opts := loadtest.CapacityOptions{MaxRate: float64(f.maxRate), Precision: percent / 100, Overload: f.overload}
	switch {
	case err != nil || percent == 0:
		return opts, fmt.Errorf("--precision is %q: give 1%% to 100%%", f.precision)
	case cfg == nil: // the settings have an error of their own
		return opts, nil
	}
	return opts, opts.Check(cfg)
}

func (f *capacityFlags) search(e *env.Env, cmd *cobra.Command, args []string) error {
	cfg, err := f.config(e, cmd, args)
	opts, optionErr := f.options(cfg)
	outputs, outputErr := checkOutputs([]output[*report.Capacity]{
		{flag: "--json", path: f.json, write: (*report.Capacity).Write},
		{flag: "--html", path: f.html, write: (*report.Capacity).WriteHTML},
		{flag: "--junit", path: f.junit, write: (*report.Capacity).WriteJUnit},
	})
	if err := refusal(err, optionErr, outputErr); err != nil {
		return err
	}
	if f.dryRun {
		return dryRun(e, cmd, cfg)
	}
	ctx, abandon, release := untilAbandoned(cmd.Context())
	defer release()
	live := newLive(cmd.ErrOrStderr(), cfg, abandon)
	live.transient = true
	result, err := loadtest.FindCapacity(ctx, cfg, opts, live)
	live.end()
	if err != nil {
		return loadtestError(err, cfg)
	}
	err = outputs.save(result)
	release()
	if err := errors.Join(err, printReport(e, cmd.OutOrStdout(), result)); err != nil || result.OK {
		return err
	}
	problems := loadtest.WithoutLogs(strings.Join(result.Problems, "\n")) // each line of an error is a problem
	return env.Fail(env.ExitFailed, errors.New(strings.ReplaceAll(problems, "\n", "; ")), "")
}
