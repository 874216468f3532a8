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
		Long: `compare compares the runs B with the runs A, phase by phase, and exits with 1 if B is significantly worse, or if only B was cut short.
The runs must have the same load and faults. They may differ in --client, and with --rate in --callers if no call waited for a caller.

With one run on each side, a difference must exceed a margin: 10% for rate and p50, and 25% for p99. To find smaller differences, or to compare
recovery times, give three or more runs for each side, and separate the sides by "vs".`,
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
	cmd.Flags().BoolVar(&strict, "strict", false, "also exit with 1 if a metric is \"inconclusive\" because the runs vary too much, or \"not judged\" for lack of data.  A p99 needs 400 calls on each side, and a p50 needs 8")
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
