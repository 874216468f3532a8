package server

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

// profileStatus returns the status with which a node answers an anonymous request for a profile.
func profileStatus(n *Node, source, dialed string) int {
	ctx := context.WithValue(context.Background(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(dialed), Port: 9093})
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://"+dialed+":9093/debug/pprof/", nil)
	r.RemoteAddr = source + ":40000"
	r = r.WithContext(acl.WithCaller(ctx, acl.Caller{Address: r.RemoteAddr}))
	w := httptest.NewRecorder()
	n.authorizeProfile(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
	return w.Code
}

// Only programs on the node's machine get profiles, also before the node has committed its ACL.
func TestProfilesAreForLocalCallers(t *testing.T) {
	t.Parallel()
	cfg := single(t)
	cfg.ACL = "rules: [{who: local, may: all}]"
	n := newNode(t, cfg)
	checkCallers := func(when string) {
		t.Helper()
		for _, test := range []struct {
			source, dialed string
			want           int
		}{
			{"127.0.0.1", "127.0.0.1", http.StatusOK},
			{"198.51.100.2", "198.51.100.1", http.StatusForbidden},
			{"127.0.0.6", "198.51.100.1", http.StatusForbidden}, // the sidecar of a service mesh
		} {
			if got := profileStatus(n, test.source, test.dialed); got != test.want {
				t.Errorf("%s: %+v: got status %d", when, test, got)
			}
		}
	}
	checkCallers("before the start")
	run(context.Background(), t, n)
	checkCallers("when ready")
}

func TestProfilesOfAnOpenClusterAreForEverybody(t *testing.T) {
	t.Parallel()
	if got := profileStatus(startNode(t, single(t)), "198.51.100.2", "198.51.100.1"); got != http.StatusOK {
		t.Errorf("got status %d", got)
	}
}
