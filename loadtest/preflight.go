package loadtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/counter"
)

const (
	preflightTries     = 20
	preflightSlowTries = 3 // limit once the attempts have outlasted the timeout
	preflightPause     = 25 * time.Millisecond
	askTimeout         = 2 * time.Second // keeps a hanging member from delaying the start
)

// hopeless reports whether a later successful call would not make up for err.
func hopeless(err error) bool {
	return errors.Is(err, core.ErrAccessDenied) || errors.Is(err, counter.ErrStale) || errors.Is(err, errIterator)
}

var errIterator = errors.New("the method returns an iterator, whose items a load test does not read: call a method that returns its whole result")

// noIterators discards results, and fails if a result is an iterator.  An iterator does its work
// only when it is read.
type noIterators struct{ caller }

// Call implements caller.
func (c noIterators) Call(ctx context.Context, method string, _ any, args ...any) error {
	var result core.Raw
	if err := c.caller.Call(ctx, method, &result, args...); err != nil || result.Stream == nil {
		return err
	}
	_ = result.Stream.Close(ctx) // the refusal matters more
	return errIterator
}

// preflight retries a call until it succeeds.  A target that fails only some calls can thus be
// measured, while a target that fails all calls is an error before the load starts.
func preflight(ctx context.Context, timeout time.Duration, call func(context.Context, ledger.ID) error) error {
	start := time.Now()
	for try := 1; ; try++ {
		err := call(ctx, ledger.ID{})
		if err == nil || ctx.Err() != nil || hopeless(err) {
			return err
		}
		// A call that was not executed within the timeout has been tried at every member.
		late := time.Since(start) >= timeout && (try >= preflightSlowTries || core.OutcomeOf(err) == core.CallNotExecuted)
		switch {
		case late && (try == 1 || core.OutcomeOf(err) == core.CallNotExecuted):
			return err
		case late || try == preflightTries:
			return fmt.Errorf("all %d calls failed: %w", try, err)
		}
		select {
		case <-time.After(preflightPause):
		case <-ctx.Done():
			return err
		}
	}
}

// doubtOneway warns if the method is one-way, according to the first member that answers.
func (r *run) doubtOneway(ctx context.Context, members []failover.Member) {
	for _, m := range members {
		asking, cancel := context.WithTimeout(ctx, askTimeout)
		meta, err := r.target.metadata(asking, m.URI)
		cancel()
		if err != nil {
			continue
		}
		if slices.Contains(meta.Oneway, r.cfg.method) {
			r.problem(false, "%s is a one-way method: the figures are those of sending the calls, not of running them", r.cfg.method)
		}
		return
	}
}
