package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/proctree"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/outlet"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// fenceVariable passes the lock's fencing token to the command.
const fenceVariable = env.VariablePrefix + "FENCE"

const lossHint = `no node could be reached for --ttl, somebody revoked the lease, or the cluster was restored: see "pyro-cluster ns holder"`

func newLock(e *env.Env) *cobra.Command {
	var opts naming.LockOptions
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "lock NAME -- COMMAND [ARG...]",
		Short: "Run a command while holding a distributed lock",
		Long: `lock acquires the lock NAME, runs COMMAND, and releases the lock when the command exits.  It exits with the command's exit code.
If a signal interrupts the wait for the lock, the exit code is the usual one for that signal, such as 130 for Ctrl-C.
If another process still holds the lock after --wait, the exit code is 5.

Signals are forwarded to the command.  Processes that the command leaves behind are stopped before the lock is released.

If the lease cannot be renewed, for example because the nodes are unreachable, the lock counts as lost a tenth of --ttl before the lease expires.
The command and the processes that it started then get SIGTERM.
They get SIGKILL a twelfth of --ttl later (1.25 s by default), which is before anyone else can acquire the lock.  The exit code is then 1.

The environment variable ` + fenceVariable + ` holds the fencing token, a number that increases with each new holder of the lock (docs/guide/names-and-locks.md#fencing-tokens).`,
		Example: `  pyro-cluster lock nightly-report -- ./report.sh
  pyro-cluster lock nightly-report --wait 0s --ttl 10s -- ./report.sh`,
		Args: lockArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			opts.Wait = wait
			if cmd.Flags().Changed("wait") && wait == 0 {
				opts.Wait = -1
			}
			return withLocks(e, cmd, &opts, func(c *naming.Client, stops <-chan os.Signal) error {
				l, err := c.Lock(cmd.Context(), args[0], opts)
				if err != nil && cmd.Context().Err() != nil {
					return errStopped
				}
				if err != nil {
					return err
				}
				lost, err := runLocked(e, cmd, l, opts.TTL, args[1:], stops)
				switch {
				case lost:
					err = env.Fail(env.ExitFailed, errors.New("the lock was lost, and the command was stopped"), lossHint)
				case err == nil && wasTakenAway(cmd.Context(), c, args[0], l):
					err = env.Fail(env.ExitFailed, errors.New("the lock was lost before the command ended"), lossHint)
				}
				unlock(e, cmd, l, lost)
				return err
			})
		},
	}
	addLockFlags(cmd, &opts)
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to wait for the lock; 0s means do not wait (default: forever)")
	return env.Without(cmd, "output")
}

func newElect(e *env.Env) *cobra.Command {
	var opts naming.LockOptions
	cmd := &cobra.Command{
		Use:   "elect NAME -- COMMAND [ARG...]",
		Short: "Run a command on one of several machines, chosen by election (active/standby)",
		Long: `elect runs COMMAND while this machine is the winner of the election NAME.  Start it on several machines: one runs the command, and the others stand
by.  If the winner dies or loses its connection to the cluster, another machine is elected and starts its command.

elect works like "pyro-cluster lock", except that it rejoins the election after it has lost the lock.  It exits when it is stopped by a signal, or when
the command exits on its own, in which case it returns the command's exit code.  "pyro-cluster ns holder NAME" prints the current winner.`,
		Example: "  pyro-cluster elect scheduler --value $(hostname):8000 -- ./scheduler --port 8000",
		Args:    lockArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			return withLocks(e, cmd, &opts, func(c *naming.Client, stops <-chan os.Signal) error {
				// A failed TLS handshake returns at once, and all standbys together would flood the nodes.
				pause := backoff.New(100*time.Millisecond, 2*time.Second)
				for {
					l, err := c.Lock(cmd.Context(), args[0], opts)
					if err != nil && cmd.Context().Err() != nil {
						return errStopped
					}
					if code, _ := env.Classify(env.NamingError(err, e.Nodes)); code == env.ExitUnreachable {
						e.Log.Warn("this machine cannot be elected now", slog.Any("error", err))
						if !pause.Wait(cmd.Context()) {
							return errStopped
						}
						continue
					}
					if err != nil {
						return err
					}
					pause.Reset()
					lost, err := runLocked(e, cmd, l, opts.TTL, args[1:], stops)
					unlock(e, cmd, l, lost)
					if !lost {
						return err
					}
					e.Log.Warn("the election was lost, and the command was stopped: campaigning again")
				}
			})
		},
	}
	addLockFlags(cmd, &opts)
	return env.Without(cmd, "output")
}

func addLockFlags(cmd *cobra.Command, opts *naming.LockOptions) {
	cmd.Flags().DurationVar(&opts.TTL, "ttl", naming.DefaultTTL, "TTL of the lease: how long other machines wait to take over if this machine dies")
	cmd.Flags().StringVar(&opts.Value, "value", "", "`text` that identifies the holder to others (default: this machine's host name)")
}

// lockArgs wants the name of a lock and, after --, a command that exists.
func lockArgs(cmd *cobra.Command, args []string) error {
	if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
		return env.UsageError(errors.New("want NAME -- COMMAND"), env.SeeHelp(cmd))
	}
	if _, err := exec.LookPath(args[1]); err != nil {
		return env.UsageError(err, "give a command that this machine has")
	}
	return nil
}

// withLocks runs f with a client and the shutdown signals, without a timeout.
func withLocks(e *env.Env, cmd *cobra.Command, opts *naming.LockOptions, f func(c *naming.Client, stops <-chan os.Signal) error) error {
	if err := checkTTL("ttl", opts.TTL); err != nil {
		return err
	}
	ctx, cancel, err := e.Context(cmd)
	if err != nil {
		return err
	}
	defer cancel()
	if opts.Value == "" {
		opts.Value, _ = os.Hostname()
	}
	e.Log = warnings(cmd)
	c, err := e.Client()
	if err != nil {
		return err
	}
	defer c.Close()
	// Catch signals from here on, so that none is missed between getting the lock and starting the
	// command.
	stops := make(chan os.Signal, 8)
	notifyUnlessIgnored(stops, syscall.SIGINT, syscall.SIGTERM)
	defer signal.Stop(stops)
	err = c.Ping(ctx) // only this ping is bounded by --timeout
	switch {
	case err == nil:
		err = f(c, stops)
	case cmd.Context().Err() != nil:
		err = errStopped
	}
	if err != errStopped {
		return env.NamingError(err, e.Nodes)
	}
	signal.Stop(stops) // after Stop returns, any signal that arrived is in stops
	s := os.Signal(syscall.SIGTERM)
	select {
	case s = <-stops:
	default:
	}
	return env.ExitStatus(128 + int(s.(syscall.Signal)))
}

// errStopped means that the program was told to stop before it ran its command.
var errStopped = errors.New("told to stop")

// unlockTimeout bounds the release of the lock after the command has ended.  It covers an election.
// Without a release the lock's lease expires.
const unlockTimeout = 3 * time.Second

// unlock releases the lock, and warns if that fails for one that was not lost.
func unlock(e *env.Env, cmd *cobra.Command, l *naming.Lock, lost bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), unlockTimeout)
	defer cancel()
	if err := l.Unlock(ctx); err != nil && !lost {
		e.Log.Warn("cannot release the lock; it stays held until its TTL expires", slog.Any("error", err))
	}
}

// wasTakenAway reports whether the nodes say that l is no longer held, although it cannot have expired.
// A renewal notices a revoked lease only after up to a third of the TTL.
func wasTakenAway(ctx context.Context, c *naming.Client, name string, l *naming.Lock) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(l.Left(), holderTimeout))
	defer cancel()
	holder, held, err := c.Holder(ctx, name)
	return err == nil && (!held || holder.Fence != l.Fence)
}

// holderTimeout bounds the question of wasTakenAway, which delays the exit during an outage.
const holderTimeout = time.Second

// runLocked runs a command until all its processes are gone.  It returns true if the command was stopped
// because the lock was lost.
func runLocked(e *env.Env, cmd *cobra.Command, l *naming.Lock, ttl time.Duration, args []string, stops <-chan os.Signal) (lost bool, err error) {
	if cmd.Context().Err() != nil {
		return false, errStopped
	}
	child := exec.Command(args[0], args[1:]...)
	child.Env = append(os.Environ(), fmt.Sprintf("%s=%d", fenceVariable, l.Fence))
	child.Stdin, child.Stdout, child.Stderr = cmd.InOrStdin(), escape.Raw(cmd.OutOrStdout()), cmd.ErrOrStderr()
	if o, ok := child.Stderr.(*outlet.Outlet); ok {
		child.Stderr = escape.Raw(o.Stream()) // the command may want to know whether it is a terminal
	}
	onTerminal := env.HasTerminal()
	signals, stopForwarding := forwardedSignals(cmd.Context(), stops, onTerminal)
	defer stopForwarding()
	r, err := proctree.Run(child, proctree.Options{
		Lease: l, Terminal: onTerminal, Signals: signals,
		// The lock counts as lost a tenth of the TTL early.  The rest of that tenth is for SIGKILL to
		// take effect.
		Grace: ttl / 12,
		Leftover: func() {
			e.Log.Warn("the command has ended and left processes running: the lock is held until they are stopped")
		},
	})
	switch {
	case errors.Is(err, proctree.ErrSupervisorEnded):
		return false, env.Fail(env.ExitFailed, err, "to stop the command, send the signal to pyro-cluster itself")
	case err != nil:
		return false, env.Fail(env.ExitFailed, err, "check that it can be run")
	case r.Code != 0:
		return r.Lost, env.ExitStatus(r.Code)
	}
	return r.Lost, nil
}

// lockRow is a lock as it is printed.
type lockRow struct {
	Name    string    `json:"name"`
	Holder  string    `json:"holder"`
	Fence   uint64    `json:"fence"`
	Since   time.Time `json:"since"`
	Client  string    `json:"client"`
	Waiting int       `json:"waiting"`
	Lease   string    `json:"lease"`
	Process string    `json:"process,omitempty"`
}

func lockRowOf(l naming.LockInfo) lockRow {
	return lockRow{l.Name, l.Value, l.Fence, l.Since, l.Client, l.Waiting, l.Lease, l.Process}
}

func newNSLocks(e *env.Env) *cobra.Command {
	var prefix string
	cmd := &cobra.Command{
		Use:     "locks",
		Short:   "List the locks and elections that currently have a holder",
		Example: "  pyro-cluster ns locks --prefix nightly-",
		Args:    env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				locks, err := c.Locks(ctx, prefix)
				if err != nil {
					return err
				}
				rows := make([]lockRow, len(locks))
				for i, l := range locks {
					rows[i] = lockRowOf(l)
				}
				return e.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
					env.Row(w, "NAME", "HOLDER", "SINCE", "TOKEN", "WAITING", "PROCESS", "CLIENT", "LEASE")
					for _, r := range rows {
						env.Row(w, r.Name, r.Holder, r.Since.Format(time.DateTime), r.Fence, r.Waiting, r.Process, r.Client, r.Lease)
					}
				})
			})
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "only locks whose names begin with this `text`")
	return cmd
}

func newNSHolder(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "holder NAME",
		Short:   "Print the holder of a lock or the winner of an election",
		Example: "  pyro-cluster ns holder scheduler",
		Args:    env.Exactly("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
				l, held, err := c.Holder(ctx, args[0])
				if err != nil {
					return err
				}
				if !held {
					return env.Fail(env.ExitNotFound, fmt.Errorf("nobody holds %s", args[0]), `see "pyro-cluster ns locks"`)
				}
				return e.Print(cmd.OutOrStdout(), lockRowOf(l), func(w io.Writer) { fmt.Fprintln(w, env.Printable(l.Value)) })
			})
		},
	}
}
