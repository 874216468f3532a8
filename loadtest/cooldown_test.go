package loadtest

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

func TestRest(t *testing.T) {
	t.Parallel()
	const service = 500 * time.Millisecond
	for _, test := range []struct {
		name             string
		backlog, timeout time.Duration
		failing          float64
		recovers         bool
	}{
		{"idle", 0, time.Second, 0, true},
		{"calls time out", time.Minute, time.Second, 0, true},
		{"calls wait", time.Minute, time.Hour, 0, true},
		{"half of the calls raise", time.Minute, time.Second, 0.5, true},
		{"stuck", time.Hour, time.Second, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &serving{service: service, failing: test.failing, rng: rand.New(rand.NewPCG(1, 1)), free: make([]time.Time, 1)}
			call := func(context.Context, ledger.ID) error { // the server also runs the calls that time out
				done, err := s.admit(time.Now())
				time.Sleep(min(time.Until(done), test.timeout))
				switch {
				case time.Now().Before(done):
					return context.DeadlineExceeded
				case err != nil:
					return python.ValueError.New("broken")
				}
				return nil
			}
			r, w := newRest(new(Config), &notes{t: t}), Work{Kind: workCall}
			if err := r.learn(t.Context(), test.timeout, w, 1, call); err != nil {
				t.Fatal(err)
			}
			start := time.Now()
			s.free[0] = start.Add(test.backlog)
			err := r.await(t.Context(), w, call)
			waited, left := time.Since(start), time.Until(s.free[0])
			if test.recovers && (err != nil || left > 0 || waited > 2*test.backlog+2*service) ||
				!test.recovers && (err == nil || !strings.Contains(err.Error(), "did not recover") || waited > minRecoveryTimeout+10*service) {
				t.Errorf("%s: got %v after %v, with a backlog of %v", test.name, err, waited, left)
			}
		})
	}
}
