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

func TestSecretGoesOnlyToNodes(t *testing.T) {
	const ofNode = "pyro_node_ready 1\n"
	for _, tt := range []struct {
		name, pyroMethod, page string
		wantSecret             bool
	}{
		{"a node", "metrics", ofNode, false},
		{"an old node", "nodes", ofNode, true},
		{"a web server beside an old node", "nodes", "<html>", false},
		{"an exporter beside an old node", "nodes", "up 1\n", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var gotSecret atomic.Bool
			web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Authorization") != "" {
					gotSecret.Store(true)
				}
				io.WriteString(w, tt.page)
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
			if tt.page == ofNode && err != nil {
				t.Error(err)
			}
			if gotSecret.Load() != tt.wantSecret {
				t.Errorf("the HTTP port got the secret: %v, want %v", gotSecret.Load(), tt.wantSecret)
			}
		})
	}
}
