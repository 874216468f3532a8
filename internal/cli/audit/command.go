// Package audit has the command "audit", which verifies the hash chain of an audit log.
package audit

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/audit"
)

// Command returns the command "audit".
func Command(e *env.Env) *cobra.Command {
	return env.Offline(&cobra.Command{
		Use:   "audit FILE...",
		Short: "Verify the hash chain of an audit log",
		Long: `audit verifies the hash chain of the files that a node wrote with --audit-log, to detect missing or modified lines.
List the oldest file first.

The command cannot detect lines that are missing from the beginning or the end of the log. Keep its output, and compare it
with the output of a later run.`,
		Example: "  pyro-cluster audit /var/lib/pyro-cluster/audit.jsonl.1 /var/lib/pyro-cluster/audit.jsonl",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return env.UsageError(errors.New("got 0 arguments, want at least one FILE"), "name the files that a node wrote with --audit-log")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := audit.Verify(args...)
			if _, ok := errors.AsType[*fs.PathError](err); ok {
				return env.UsageError(err, "name the files that a node wrote with --audit-log")
			}
			if errors.Is(err, versions.ErrNewer) {
				return err
			}
			if err != nil {
				return env.Fail(env.ExitDamaged, err, "")
			}
			return e.Print(cmd.OutOrStdout(), s, func(w io.Writer) {
				if s.Lines == 0 {
					fmt.Fprintln(w, "no lines")
					return
				}
				escape.Fprintf(w, "%d lines, numbers %d to %d, none missing in between\nchain %s\n", s.Lines, s.First, s.Last, s.Chain)
			})
		},
	})
}
