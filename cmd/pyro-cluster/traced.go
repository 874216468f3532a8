package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"context"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/otlp"
)

// traced runs a command, and sends the spans of its calls where --otlp says.
func (g *globals) traced(cmd *cobra.Command, run func() error) error {
	report := func(err error) { fmt.Fprintln(cmd.ErrOrStderr(), "spans were lost:", oneLine(err.Error())) }
	t, err := otlp.Start(cmd.Context(), otlp.Options{Endpoint: g.otlp, Variables: g.env.variables, Version: programVersion(), Report: report})
	if err != nil {
		return usageError(fmt.Errorf("--otlp: %w", err), "name the collector as host:port or as a URL")
	}
	defer t.Stop()
	g.traces, g.secure.intercept = t, t.Call()
	return t.Command(cmd.Context(), cmd.CommandPath(), g.env.variables, func(ctx context.Context) error {
		cmd.SetContext(ctx)
		return run()
	})
}
