package interop

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// TestState runs the example of a service with state: one stock server works, the others stand by,
// and what was acknowledged is there when the one that works is killed.
func TestState(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	ctx := patient(t)
	example, err := filepath.Abs("../../../examples/state/bank.py")
	if err != nil {
		t.Fatal(err)
	}
	db := filepath.Join(t.TempDir(), "bank.db")
	servers := map[string]*spawn.Process{} // by URI
	for range 3 {
		p, err := spawn.Start("bank", command(t, []string{"PYRO_NS_HOST=" + n.host, "PYRO_NS_PORT=" + n.port}, example, db))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.End(syscall.SIGKILL) })
		line, err := p.Line(ctx, "serving ")
		if err != nil {
			t.Fatal(err)
		}
		servers[line] = p
	}
	names := n.client(t)
	bank := failover.New("bank", names, failover.Options{})
	defer bank.Close()
	const rounds = 20
	balance := 0
	for len(servers) > 0 {
		for range rounds {
			balance++
			var got int
			if err := bank.Call(ctx, "deposit", &got, "irmen", 1); err != nil || got != balance {
				t.Fatalf("with %d servers: balance %d, %v, want %d", len(servers), got, err, balance)
			}
		}
		// A lookup, as stock clients make it, leads to the one that works.
		entry, err := names.Lookup(ctx, "bank")
		if err != nil {
			t.Fatal(err)
		}
		var got int
		p := newProxy(t, entry.URI, core.ProxyOptions{})
		if err := p.Call(ctx, "deposit", &got, "irmen", 0); err != nil || got != balance {
			t.Fatalf("by a lookup: balance %d, %v, want %d", got, err, balance)
		}
		works := servers[entry.URI.String()]
		delete(servers, entry.URI.String())
		works.End(syscall.SIGKILL)
	}
}
