package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/report"
)

func newLoadtestCompare(e *env.Env) *cobra.Command {
	var strict bool
	cmd := &cobra.Command{
		Use:   "compare A.json... [vs] B.json...",
		Short: "Show the significant differences between runs",
		Long: `compare compares B with A, phase by phase, and exits with 1 if B has a regression. It begins with the verdict and the metrics that
decide it. The runs must have the same load and faults. With --rate, their --callers may differ if no call waited for a caller.

Give several runs for each side, preferably three or more, and separate the sides by "vs". A difference then counts only if it exceeds the
variation between runs (a t-test at the 1% level). With one run for each side, a difference must be statistically significant within these two runs
(also at the 1% level), and must exceed a margin: 10% for rate and p50, and 25% for p99. To compare errors, the command pools the error counts of
each side's runs.

A metric is reported as "same" only if the runs show that the two sides are close. If the runs vary too much to tell, it is "inconclusive". A p99
based on fewer than 400 calls is "not judged", and so is a p50 based on fewer than 8. With --strict, "inconclusive" and "not judged" count as failures.

B also counts as worse if it was cut short, for example by a crash, and A was not. A metric from a run that was cut short is never reported as "same".`,
		Example: `  pyro-cluster loadtest compare old-*.json vs new-*.json
  pyro-cluster loadtest compare yesterday.json today.json`,
		Args: func(cmd *cobra.Command, args []string) error {
			if a, b := comparedSides(args); len(a) == 0 || len(b) == 0 {
				return env.UsageError(fmt.Errorf("got %s, want two reports, or two lists of reports with vs between them", display.Count(len(args), "argument")), env.SeeHelp(cmd))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			a, b := comparedSides(args)
			reports, err := readReports(slices.Concat(a, b))
			if err := refusal(err); err != nil {
				return err
			}
			return compareReports(e, cmd.OutOrStdout(), reports[:len(a)], reports[len(a):], strict)
		},
	}
	cmd.Flags().BoolVar(&strict, "strict", false, "also exit with 1 if a metric is inconclusive or could not be compared")
	return env.Without(cmd, append(env.SecurityFlags, "ns", "timeout")...)
}

// comparedSides splits the arguments of compare.  A side is empty if they are malformed.
func comparedSides(args []string) (a, b []string) {
	if i := slices.Index(args, "vs"); i >= 0 {
		return args[:i], args[i+1:]
	}
	if len(args) == 2 {
		return args[:1], args[1:]
	}
	return nil, nil
}

func compareReports(e *env.Env, w io.Writer, a, b []*report.Report, strict bool) error {
	differences, err := report.CompareRuns(a, b)
	if err != nil {
		return env.UsageError(err, "")
	}
	if e.IsJSON() {
		err = env.PrintJSON(w, differences)
	} else {
		err = report.WriteRunsComparison(w, a, b, differences)
	}
	if err != nil {
		return err
	}
	deciding := report.Deciding(differences)
	var reason string
	switch {
	case report.AnyWorse(deciding):
		reason = "worse in B: "
	case strict && len(deciding) > 0 && !deciding[0].Verdict.Decided():
		reason = "cannot tell: "
	default:
		return nil
	}
	var names []string
	for _, d := range deciding {
		names = append(names, fmt.Sprintf("%s of %q", d.Figure, cmp.Or(d.Phase, "whole run")))
	}
	return env.Fail(env.ExitFailed, errors.New(reason+strings.Join(names, ", ")), "")
}
