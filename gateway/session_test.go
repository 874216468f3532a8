package gateway

import (
	"context"
	"fmt"
	"iter"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// notebook remembers what its callers have written.
type notebook struct {
	closed chan<- struct{}

	mu    sync.Mutex
	lines []string
}

func (n *notebook) Write(line string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lines = append(n.lines, line)
	return slices.Clone(n.lines)
}

func (n *notebook) Stream(line string) iter.Seq[string] { return slices.Values(n.Write(line)) }

func (n *notebook) Close() error {
	n.closed <- struct{}{}
	return nil
}

// addNotebooks registers http.notebook, and returns a channel with a value for each instance that
// has ended.
func (w *testbed) addNotebooks(t *testing.T, mode expose.InstanceMode) <-chan struct{} {
	t.Helper()
	closed := make(chan struct{}, 100) // more than any test makes
	uri, err := w.daemon.Register("notebook", &expose.Factory{
		Like: new(notebook), Mode: mode,
		New: func(context.Context) (any, error) { return &notebook{closed: closed}, nil },
	}, expose.Options{Params: map[string][]string{"write": {"line"}, "stream": {"line"}}})
	if err != nil {
		t.Fatal(err)
	}
	w.set("http.notebook", uri)
	return closed
}

func TestEachRequestHasItsOwnSession(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	closed := w.addNotebooks(t, expose.InstanceSession)
	for i, method := range []string{"write", "write", "stream", "write", "oneway", "write"} {
		want, header := fmt.Sprintf(`["%d"]`, i), []string(nil)
		if method == "oneway" {
			method, want, header = "write", "", []string{"X-Pyro-Options", "oneway"}
		}
		if _, got := w.get(t, fmt.Sprintf("http.notebook/%s?line=%d", method, i), header...); got != want {
			t.Fatalf("request %d gets %s, want %s", i, got, want)
		}
	}
	for i := range 6 {
		select {
		case <-closed:
		case <-time.After(testTimeout):
			t.Fatalf("%d of 6 sessions have ended with their requests", i)
		}
	}
}

func TestObjectsWithoutSessionsShareConnections(t *testing.T) {
	t.Parallel()
	var dials atomic.Int64
	w := newTestbed(t, Options{Proxy: core.ProxyOptions{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, address)
	}}})
	w.addNotebooks(t, expose.InstanceSingle)
	const requests = 20
	for _, path := range []string{"http.shop/order?name=pen&count=1", "http.notebook/write?line=x"} {
		dials.Store(0)
		for range requests {
			if status, body := w.get(t, path); status != 200 {
				t.Fatalf("%s: got %d %s", path, status, body)
			}
		}
		// The description takes a connection too, and a busy machine may time out a few more.
		if n := dials.Load(); n >= requests {
			t.Errorf("%s: %d requests took %d connections", path, requests, n)
		}
	}
}
