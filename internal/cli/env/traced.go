package env

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/otlp"
)

// Traced runs a command, and sends the spans of its calls where --otlp or OpenTelemetry's variables say.
func (e *Env) Traced(cmd *cobra.Command, run func() error) error {
	report := func(err error) { fmt.Fprintln(cmd.ErrOrStderr(), "spans were lost:", OneLine(err.Error())) }
	t, err := otlp.StartWithVariables(cmd.Context(), otlp.Options{Endpoint: e.collector, Variables: e.Machine.Variables, Version: e.Version, Report: report})
	if err != nil && e.collector != "" {
		return UsageError(fmt.Errorf("--otlp: %w", err), "name the collector as host:port or as a URL, and see docs/operate/monitoring.md#tracing for the variables")
	}
	if err != nil {
		// The variables may be meant for all programs of a machine or a pod, so they must not stop this one.
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: tracing is off:", OneLine(err.Error()))
	}
	defer t.Stop()
	e.Traces, e.Security.intercept = t, t.Call()
	return t.Command(cmd.Context(), cmd.CommandPath(), e.Machine.Variables, func(ctx context.Context) error {
		cmd.SetContext(ctx)
		return run()
	})
}
