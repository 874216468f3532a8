//go:build conformance

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

var _ = rows(
	row{rule: 2, name: "burst beyond max_concurrency", servers: pythonGroup, clients: libraries | gatewayClient, members: 1, run: func(t *testing.T, w *testbed) {
		makeSerial(t, w)
		burstIsShed(t, w)
	}},
	row{rule: 1, name: "call waits behind a long one", servers: pythonGroup, clients: libraries | gatewayClient, members: 1, run: func(t *testing.T, w *testbed) {
		makeSerial(t, w)
		id, long := w.clients[0].begin(generous, "read", sleep(12*time.Second))
		w.awaitStart(t, id)
		w.each(t, func(t *testing.T, c *client) {
			_, wait := c.begin(20*time.Second, "write", nothing)
			w.wantOnce(t, wait().want(t, succeeded))
		})
		long().want(t, succeeded)
	}},
	row{rule: 2, name: "more idle clients than files", servers: pythonGroup, clients: libraries | stockClient, members: 1, run: func(t *testing.T, w *testbed) {
		idle := make([]*core.Proxy, 1100)
		for i := range idle {
			idle[i] = directProxy(t, w, core.ProxyOptions{})
			must(t, idle[i].Call(t.Context(), "echo", nil, i))
		}
		w.each(t, func(t *testing.T, c *client) {
			// The method opens a file.  The threads of evicted connections may need a moment to close theirs.
			eventually(t, "a call succeeds", func() bool { return c.do("write", nothing).Outcome == succeeded })
		})
	}},
	row{rule: 2, name: "large handshake", servers: pythonGroup | pythonReplicated, clients: blockingClient, members: 1, run: func(t *testing.T, w *testbed) {
		p := directProxy(t, w, core.ProxyOptions{Handshake: strings.Repeat("x", 1<<20)})
		if err := p.Call(t.Context(), "echo", nil, 1); err == nil || !strings.Contains(err.Error(), "65536") {
			t.Errorf("got %v, want a refusal that names the limit", err)
		}
		w.clients[0].do("write", nothing).want(t, succeeded)
	}},
	row{rule: 5, name: "async method exits", servers: pythonGroup | pythonReplicated, clients: libraries | stockClient, members: 1, run: func(t *testing.T, w *testbed) {
		w.each(t, func(t *testing.T, c *client) {
			c.do("write_async", exit).want(t, raised)
			c.do("write_async", nothing).want(t, succeeded)
		})
	}},
	row{rule: 6, name: "async methods have their own traces", servers: pythonGroup, clients: goClient, members: 1, run: func(t *testing.T, w *testbed) {
		var calls sync.WaitGroup
		for i := range 8 {
			p := directProxy(t, w, core.ProxyOptions{})
			calls.Go(func() {
				want := fmt.Sprintf("00-%032x-%016x-01", i+1, i+1)
				var got string
				if err := p.Call(core.WithAnnotations(t.Context(), map[string][]byte{"PCTP": []byte(want)}), "traceparent", &got); err != nil || got != want {
					t.Errorf("got %q, %v; want %q", got, err, want)
				}
			})
		}
		calls.Wait()
	}},
)

// makeSerial restarts the only member with max_concurrency=1.
func makeSerial(t *testing.T, w *testbed) {
	must(t, os.WriteFile(filepath.Join(w.dir, "serial"), nil, 0o600)) // service.py looks for it when it starts
	w.stop(t, 0, syscall.SIGTERM)
	w.start(t, 0, 1)
}

// directProxy returns a proxy for the first member.
func directProxy(t *testing.T, w *testbed, opts core.ProxyOptions) *core.Proxy {
	uri, err := python.ParseURI(w.uri(0))
	must(t, err)
	opts.TLS = w.nodes.tls
	p := core.NewProxy(uri, opts)
	t.Cleanup(func() { p.Close() })
	return p
}
