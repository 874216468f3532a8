package gateway

import (
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

type closedShop struct{ calls atomic.Int32 }

func (s *closedShop) Order() error {
	s.calls.Add(1)
	return core.Unavailable(errors.New("no database"))
}

func TestUnavailableMember(t *testing.T) {
	w, shop := newTestbed(t, Options{}), new(closedShop)
	uri, err := w.daemon.Register("closed", shop, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	w.set("http.closed", uri)
	status, body := w.ask(t, http.MethodPost, "http.closed/order", "")
	isExplained := strings.Contains(body, "the member is unavailable: no database") && strings.Contains(body, "not executed")
	if status != http.StatusServiceUnavailable || !isExplained || shop.calls.Load() != 1 {
		t.Errorf("got %d %s after %d calls, want 503 with the reason after one", status, body, shop.calls.Load())
	}
}
