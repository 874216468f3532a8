package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/otlp"
)

// traced runs a command, and sends the spans of its calls where --otlp or OpenTelemetry's variables say.
func (g *globals) traced(cmd *cobra.Command, run func() error) error {
	report := func(err error) { fmt.Fprintln(cmd.ErrOrStderr(), "spans were lost:", oneLine(err.Error())) }
	t, err := otlp.StartWithVariables(cmd.Context(), otlp.Options{Endpoint: g.otlp, Variables: g.env.variables, Version: programVersion(), Report: report})
	if err != nil && g.otlp != "" {
		return usageError(fmt.Errorf("--otlp: %w", err), "name the collector as host:port or as a URL, and see docs/tracing.md for the variables")
	}
	if err != nil {
		// The variables may be meant for all programs of a machine or a pod, so they must not stop this one.
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: tracing is off:", oneLine(err.Error()))
	}
	defer t.Stop()
	g.traces, g.secure.intercept = t, t.Call()
	return t.Command(cmd.Context(), cmd.CommandPath(), g.env.variables, func(ctx context.Context) error {
		cmd.SetContext(ctx)
		return run()
	})
}
