package gateway

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestUndecidedAuthorizationIsNoDenial(t *testing.T) {
	starting := python.ConnectionClosedError.New("the rules are not known yet")
	denied := python.PermissionError.New("not you")
	starting.NotExecuted, denied.NotExecuted = true, true
	for reason, want := range map[error]int{
		starting:         http.StatusServiceUnavailable,
		denied:           http.StatusForbidden,
		errors.New("no"): http.StatusForbidden,
	} {
		w := newTestbed(t, Options{Authorize: func(context.Context, string, string) error { return reason }})
		for _, path := range []string{"http.shop/items", "http.shop/open", "http.shop/$meta", "http.shop/$openapi", "http.unknown/items"} {
			if status, body := w.get(t, path); status != want {
				t.Errorf("%s after %q: got %d %s, want %d", path, reason, status, body, want)
			}
		}
	}
}
