package failover

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TestDo runs attempts at one member after the other, as far as the contract allows it.
func TestDo(t *testing.T) {
	t.Parallel()
	refused := refuse(t.Context(), "")
	lost := &core.TransportError{Endpoint: "fake", Op: "read reply", Written: true, Err: errors.New("reset")}
	for _, row := range []struct {
		name     string
		contract expose.Contract
		errs     []error // what each attempt returns; later attempts succeed
		attempts int
		outcome  core.CallOutcome
	}{
		{"success", expose.Plain, nil, 1, core.CallOK},
		{"refused twice", expose.Plain, []error{refused, refused}, 3, core.CallOK},
		{"unknown, plain", expose.Plain, []error{lost}, 1, core.CallUnknown},
		{"unknown, idempotent", expose.Idempotent, []error{lost}, 2, core.CallOK},
		{"exception", expose.Idempotent, []error{python.ValueError.New("no")}, 1, core.CallException},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGroup("a", "b", "c")
				var tried []string
				err := g.proxy(t, Options{}).Do(t.Context(), "m", row.contract, func(_ context.Context, member python.URI, conn Conn) error {
					if conn != Conn(g.replica(member.Host)) {
						t.Errorf("attempt at %s got the connection to another member", member)
					}
					tried = append(tried, member.Host)
					if len(tried) <= len(row.errs) {
						return row.errs[len(tried)-1]
					}
					return nil
				})
				slices.Sort(tried)
				if len(tried) != row.attempts || len(slices.Compact(tried)) != row.attempts || core.OutcomeOf(err) != row.outcome {
					t.Errorf("tried %q, %v, want %d members and outcome %v", tried, err, row.attempts, row.outcome)
				}
			})
		})
	}
}
