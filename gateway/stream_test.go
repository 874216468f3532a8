package gateway

import (
	"net/http"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

func TestStreamThatBreaksOffHasBegun(t *testing.T) {
	w := newTestbed(t, Options{})
	group, err := w.Group(t.Context(), "http.shop")
	if err != nil {
		t.Fatal(err)
	}
	proxy := core.NewProxy(group.Members[0].URI, core.ProxyOptions{})
	var items core.Stream
	if err := proxy.Call(t.Context(), "count", &items, 2); err != nil {
		t.Fatal(err)
	}
	proxy.Close()
	_, err = (&request{timeout: time.Minute}).next(t.Context(), &items)
	if status, e := failure(err); status != http.StatusBadGateway || e.Attributes["outcome"] != "unknown" {
		t.Errorf("got %d, %v, want an unknown outcome", status, e)
	}
}
