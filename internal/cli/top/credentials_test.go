package top

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func TestSecretNeverGoesToHTTPPort(t *testing.T) {
	const ofNode = "pyro_node_ready 1\n"
	for _, tt := range []struct {
		name, pyroMethod string
	}{
		{"a node", "metrics"},
		{"a node whose Pyro port fails", "nodes"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var gotSecret atomic.Bool
			web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Authorization") != "" {
					gotSecret.Store(true)
				}
				io.WriteString(w, ofNode)
			}))
			defer web.Close()
			node, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			method := expose.Method{Name: tt.pyroMethod, Func: func(context.Context, []any) (any, error) { return ofNode, nil }}
			if _, err := node.Register(naming.AdminID, &expose.Servant{Methods: []expose.Method{method}}, expose.Options{}); err != nil {
				t.Fatal(err)
			}
			go node.Serve(t.Context())

			l := &poller{http: web.Client(), proxy: core.ProxyOptions{Handshake: "joe:secret"}}
			_, err = l.scrape(t.Context(), server{address: web.Listener.Addr().String(), pyro: node.Addr().String()})
			if err != nil {
				t.Error(err)
			}
			if gotSecret.Load() {
				t.Error("the HTTP port got the secret")
			}
		})
	}
}
