package servertest_test

import (
	"net/http"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestFailover is the test that a user would write.
func TestFailover(t *testing.T) {
	t.Parallel()
	c := servertest.Start(t, 3)
	names, addrs := c.Client(), c.Addrs()
	bank := python.URI{Protocol: "PYRO", Object: "bank", Host: "localhost", Port: 7000}
	if err := names.Register(t.Context(), "bank", bank, naming.RegisterOptions{}); err != nil {
		t.Fatal(err)
	}
	lookup := func(when string) {
		t.Helper()
		if e, err := names.Lookup(t.Context(), "bank"); err != nil || e.URI != bank {
			t.Fatalf("%s: got %v, %v, want %v", when, e.URI, err, bank)
		}
	}

	old := c.Leader()
	id := old.Server().ID()
	old.Kill()
	if old.Running() || c.Leader() == old {
		t.Fatal("the killed leader still runs or leads")
	}
	lookup("after the leader's crash")
	old.Restart()
	if got := old.Server().ID(); got != id || !slices.Equal(c.Addrs(), addrs) {
		t.Errorf("after a restart: got node %s and %q, want %s and %q", got, c.Addrs(), id, addrs)
	}

	c.Leader().Stop()
	for _, n := range c.Nodes() {
		n.Kill()
	}
	for _, n := range c.Nodes() {
		n.Restart() // the first one has no quorum, and must not wait for one
	}
	lookup("after a restart of all nodes")
}

func TestConfigure(t *testing.T) {
	t.Parallel()
	c := servertest.Start(t, 1, func(_ int, cfg *server.Config) { cfg.Name = "db" })
	nodes, err := c.Client().Nodes(t.Context())
	if err != nil || len(nodes) != 1 || nodes[0].Name != "db" || nodes[0].HTTPAddress != c.Leader().HTTPAddr() {
		t.Fatalf("got %+v, %v, want the node db with its HTTP address", nodes, err)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	r, err := client.Get("http://" + nodes[0].HTTPAddress + "/livez")
	if err != nil {
		t.Fatal(err)
	}
	r.Body.Close()
	if r.StatusCode != http.StatusOK {
		t.Errorf("/livez: got %s", r.Status)
	}
}
