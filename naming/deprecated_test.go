package naming

import (
	"maps"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

// A program that assembles a name server from the deprecated names still works.
func TestDeprecatedServer(t *testing.T) {
	t.Parallel()
	d := namingtest.Listen(t, core.DaemonOptions{})
	var store Store = namingtest.NewStore(Prepare)
	var admin Admin = &namingtest.Admin{NodeList: []NodeInfo{{ID: "1", PyroAddress: d.Addr().String()}}}
	server := NewServer(store, ServerOptions{URI: d.URI(ObjectID), Consistency: LeaderLease})
	for id, servant := range map[string]*expose.Servant{ObjectID: server.Servant(), AdminID: AdminServant(server.Guarded(admin))} {
		if _, err := d.Register(id, servant, expose.Options{}); err != nil {
			t.Fatal(err)
		}
	}
	namingtest.Serve(t, d, make(chan struct{}))

	env := directly(t, testport.Address(t))
	env.broadcast = []string{"127.0.0.1"}
	env.broadcastPort = namingtest.StartResponder(t, Respond, d.URI(ObjectID), func() bool { return true }).Port
	c, err := env.locate(t.Context(), ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if nodes, err := c.Nodes(t.Context()); err != nil || len(nodes) != 1 {
		t.Errorf("nodes: got %v, %v, want one", nodes, err)
	}
	if err := c.Register(t.Context(), "a", uri(uriA), RegisterOptions{}); err != nil {
		t.Fatal(err)
	}
	for _, registry := range []Registry{c, server.Groups()} {
		list, err := registry.List(t.Context(), Query{Prefix: "a"})
		if err != nil {
			t.Fatal(err)
		}
		if got := maps.Collect(list); len(got) != 1 || got["a"].URI != uri(uriA) {
			t.Errorf("%T: got %v, want a", registry, got)
		}
	}
	if n, err := c.RemoveAll(t.Context(), Query{Regex: "a"}); err != nil || n != 1 {
		t.Errorf("remove by a pattern, which needs Prepare: got %d, %v, want 1", n, err)
	}
}
