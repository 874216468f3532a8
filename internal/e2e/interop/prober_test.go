package interop

import (
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// TestProberAsksPython takes one of 200 objects out of a stock server that lives on.  One probe
// after the other would find that after 100 s: only the list of objects tells in time.
func TestProberAsksPython(t *testing.T) {
	t.Parallel()
	for _, module := range []string{"Pyro5.api", "Pyro4"} {
		t.Run(module, func(t *testing.T) {
			t.Parallel()
			names, server, ctx := startNode(t).client(t), start(t, pyro4Env, "many.py", module), patient(t)
			var uris []python.URI
			for range 200 {
				uris = append(uris, parseURI(t, server.expect(t, "uri ")))
				if _, err := names.Join(ctx, "many", uris[len(uris)-1], naming.JoinOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			call(ctx, t, newProxy(t, uris[123], core.ProxyOptions{}), "vanish")
			for {
				group, err := names.Group(ctx, "many")
				if err != nil {
					t.Fatal(err)
				}
				i := slices.IndexFunc(group.Members, func(m failover.Member) bool { return !m.Alive })
				if i < 0 {
					continue
				}
				if group.Members[i].URI != uris[123] {
					t.Errorf("got %v suspected, want %v", group.Members[i].URI, uris[123])
				}
				break
			}
		})
	}
}
