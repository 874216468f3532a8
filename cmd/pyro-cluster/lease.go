package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// leaseRow is the time left of a lease as it is printed.
type leaseRow struct {
	Lease   string  `json:"lease"`
	Seconds float64 `json:"seconds_left"`
}

func newNSLease(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "lease LEASE",
		Short:   "Print the remaining TTL of a lease",
		Long:    `lease prints the time until a lease expires, according to the leader.  "pyro-cluster ns locks" shows the lease of each lock.`,
		Example: "  pyro-cluster ns lease 7GQ4ZJ2MXK5WBN3RTD6YHCVAEF",
		Args:    env.Exactly("LEASE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				left, err := c.TimeLeft(ctx, args[0])
				if errors.Is(err, naming.ErrLeaseEnded) {
					return env.Fail(env.ExitNotFound, fmt.Errorf("the lease %s has ended, or never was", args[0]), `see "pyro-cluster ns locks"`)
				}
				if err != nil {
					return err
				}
				left = left.Round(time.Millisecond)
				return e.Print(cmd.OutOrStdout(), leaseRow{args[0], left.Seconds()}, func(w io.Writer) { fmt.Fprintln(w, left) })
			})
		},
	}
}

func addLeaseFlag(cmd *cobra.Command, ttl *time.Duration) {
	cmd.Flags().DurationVar(ttl, "lease", 0, "keep running and renew a lease with this TTL, which is how long the entry remains after a crash")
}

// withLease calls register within --timeout, and then registered.  With a ttl it keeps the lease alive
// until the command is stopped, and calls register again after the lease was lost.
func withLease(e *env.Env, cmd *cobra.Command, ttl time.Duration,
	register func(context.Context, *naming.Client, *naming.Lease) error, registered func() error) error {
	if !cmd.Flags().Changed("lease") {
		err := e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error { return register(ctx, c, nil) })
		if err != nil {
			return err
		}
		return registered()
	}
	if err := checkTTL("lease", ttl); err != nil {
		return err
	}
	e.Log = warnings(cmd)
	return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
		end, err := c.Keep(ctx, ttl, func(ctx context.Context, l *naming.Lease) error { return register(ctx, c, l) })
		if err != nil {
			return err
		}
		if err := registered(); err != nil {
			return err
		}
		<-cmd.Context().Done()
		return end(context.WithoutCancel(ctx))
	})
}

// checkTTL refuses a TTL that no lease can have.
func checkTTL(flag string, ttl time.Duration) error {
	if ttl < naming.MinTTL {
		return env.UsageError(fmt.Errorf("--%s is %v", flag, ttl), fmt.Sprintf("give a time of at least %v", naming.MinTTL))
	}
	return nil
}

// warnings returns the logger of a long-running command, which reports lost leases.
func warnings(cmd *cobra.Command) *slog.Logger {
	return slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn}))
}
