//go:build conformance

package conformance

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

var _ = rows(
	row{rule: 9, name: "typed arguments", servers: pythonGroup | pythonReplicated, members: 1, run: func(t *testing.T, w *testbed) {
		makeTyped(t, w)
		w.each(t, func(t *testing.T, c *client) {
			describe := func(price string) reply {
				order := map[string]any{"price": price, "due": "1970-01-01T00:00:00-01:00", "grace": 1.5, "label": "/w==", "unknown": 1}
				return c.invoke(generous, "describe", []any{order})
			}
			if r := describe("9.99").want(t, succeeded); string(toJSON(r.Value)) != `["19.98 3601.5 ffff"]` {
				t.Errorf("got %+v", r)
			}
			if r := describe("dear").want(t, raised); !strings.Contains(r.Error, "orders[0].price") {
				t.Errorf("got %+v, want the path of the wrong field", r)
			}
			if c.kind == stockClient { // it cannot load the application's exceptions
				return
			}
			if r := describe("0").want(t, raised); !strings.Contains(r.Error, "no price") {
				t.Errorf("got %+v, want the method's exception", r)
			}
		})
	}},
	row{rule: 9, name: "typed structs", servers: pythonGroup, clients: goClient, members: 1, run: func(t *testing.T, w *testbed) {
		makeTyped(t, w)
		type order struct {
			Price string
			Due   time.Time
			Grace time.Duration
			Label []byte
		}
		proxy, due := directProxy(t, w, core.ProxyOptions{}), time.Date(2026, 1, 31, 22, 0, 0, 0, time.FixedZone("", -5*3600))
		var got []order
		must(t, proxy.Call(t.Context(), "double", &got, []order(nil)))
		must(t, proxy.Call(t.Context(), "double", &got, []order{{"2.50", due, time.Hour, []byte{255}}, {Price: "1"}}))
		want := []order{{"5.00", due.Add(time.Hour).UTC(), 2 * time.Hour, []byte{255, 255}}, {Price: "2", Label: []byte{}}}
		if !bytes.Equal(toJSON(got), toJSON(want)) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}},
)

// makeTyped restarts the only member with @pc.typed on its class.
func makeTyped(t *testing.T, w *testbed) {
	must(t, os.WriteFile(filepath.Join(w.dir, "typed"), nil, 0o600)) // service.py looks for it when it starts
	w.stop(t, 0, syscall.SIGTERM)
	w.start(t, 0, 1)
}
