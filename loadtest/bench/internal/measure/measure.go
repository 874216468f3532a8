// Package measure has what the comparisons with other systems share: common flags, a closed loop,
// and a table of medians and ratios.
package measure

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Main calls run with the program's arguments, and exits with 1 if it fails.
func Main(run func(ctx context.Context, args []string) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintf(os.Stderr, "%s: %v\n", filepath.Base(os.Args[0]), err)
		os.Exit(1)
	}
}

// Settings are the flags of every comparison.
type Settings struct {
	Rounds   int
	Duration time.Duration
	Program  string
}

// Parse adds the common flags to fs, and parses args.  Rounds and Duration are the defaults, if they are set.
func (s *Settings) Parse(fs *flag.FlagSet, args []string) error {
	fs.IntVar(&s.Rounds, "rounds", cmp.Or(s.Rounds, 5), "how often each system runs each workload, in turn with the others")
	fs.DurationVar(&s.Duration, "duration", cmp.Or(s.Duration, 3*time.Second), "time measured")
	fs.StringVar(&s.Program, "program", filepath.Join("bin", "pyro-cluster"), "`path` of pyro-cluster")
	switch err := fs.Parse(args); {
	case err != nil:
		return err
	case fs.NArg() > 0:
		return fmt.Errorf("unexpected argument %q: see -h", fs.Arg(0))
	case s.Rounds < 1:
		return fmt.Errorf("-rounds: got %d, want at least 1", s.Rounds)
	case s.Duration < time.Millisecond:
		return fmt.Errorf("-duration: got %v, want at least 1ms", s.Duration)
	}
	return nil
}

// Op is one request of a client.
type Op func(context.Context) error

// Timeout bounds the wait for a system that starts or does not answer.
const Timeout = time.Minute

// Rate runs each client in a closed loop, and returns the requests per second during d.  Before
// that every client completes a request, which connects it, and the loops warm up for d/3.
// Requests in flight at the end are completed.  Any error fails the measurement.
func Rate(ctx context.Context, d time.Duration, clients []Op) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*d+Timeout)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var completed atomic.Int64
	var done atomic.Bool
	var connecting, running sync.WaitGroup
	connecting.Add(len(clients))
	for _, op := range clients {
		running.Go(func() {
			err := op(ctx)
			connecting.Done()
			for ; err == nil && !done.Load(); err = op(ctx) {
				completed.Add(1)
			}
			if err != nil {
				fail(err)
			}
		})
	}
	connecting.Wait()
	Sleep(ctx, d/3)
	before, began := completed.Load(), time.Now()
	Sleep(ctx, d)
	rate := float64(completed.Load()-before) / time.Since(began).Seconds()
	done.Store(true)
	running.Wait()
	return rate, context.Cause(ctx)
}

// Await retries op until it succeeds, and returns its last error after [Timeout].
func Await(ctx context.Context, op Op) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, Timeout/6)
		err := op(attempt)
		cancel()
		if err == nil || !Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// Sleep waits for d, and returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
