package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func expectOrdinaryException(t *testing.T, err error) {
	t.Helper()
	e, ok := err.(*python.Exception)
	if !ok || e.Error() != "PyroError: the member is unavailable: no database" || len(e.Attributes) > 0 {
		t.Errorf("got %#v, want an ordinary PyroError", err)
	}
}

func TestUnavailableIsAnOrdinaryException(t *testing.T) {
	t.Parallel()
	for _, contract := range []expose.Contract{expose.Plain, expose.ReadOnly} {
		synctest.Test(t, func(t *testing.T) {
			options := expose.Options{Contracts: map[string]expose.Contract{"deposit": contract}}
			active := newTestbed(t)
			active.options = options
			standby := &pair{testbed: newTestbed(t)}
			standby.options = options
			standby.chosen.Store("a")
			for _, s := range []*site{active.start(&bank{}), standby.start("a", 0)} {
				_, err := s.call(t.Context(), "deposit", "unavailable", 1)
				expectOrdinaryException(t, err)
			}
		})
	}
}

func TestUnavailableOfAnInterceptorIsAnOrdinaryException(t *testing.T) {
	t.Parallel()
	intercept := frontInterceptor(expose.Options{Intercept: func(context.Context, string, func(context.Context) error) error {
		return core.Unavailable(errors.New("no database"))
	}})
	expectOrdinaryException(t, intercept(t.Context(), "deposit", nil))
}
