package loadtest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
	"github.com/pyro-cluster/pyro-cluster/loadtest/internal/pyclient"
)

func TestPreflight(t *testing.T) {
	t.Parallel()
	const timeout = 10 * time.Second
	raised, unreachable := python.ValueError.New("broken"), &pyclient.Error{Outcome: core.CallNotExecuted}
	for _, test := range []struct {
		name            string
		err             error
		takes           time.Duration
		failures, calls int
	}{
		{"some exceptions", raised, 0, 5, 6},
		{"only exceptions", raised, 0, 99, preflightTries},
		{"one timeout", context.DeadlineExceeded, timeout, 1, 2},
		{"only timeouts", context.DeadlineExceeded, timeout, 99, preflightSlowTries},
		{"one refusal", unreachable, 0, 1, 2},
		{"no member answers", unreachable, timeout, 99, 1},
		{"access denied", core.ErrAccessDenied, 0, 99, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			err := preflight(t.Context(), timeout, func(context.Context, ledger.ID) error {
				if calls++; calls > test.failures {
					return nil
				}
				time.Sleep(test.takes)
				return test.err
			})
			if calls != test.calls || (err == nil) != (calls > test.failures) || err != nil && !errors.Is(err, test.err) {
				t.Errorf("%s: got %v after %d calls, want %d calls", test.name, err, calls, test.calls)
			}
		})
	}
}
