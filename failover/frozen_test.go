package failover

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

func TestStreamKeepsTimeoutAtFrozenServer(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		g.join("10.0.0.1", new(simWorker), core.DaemonOptions{})
		p := core.NewProxy(g.uris[0], core.ProxyOptions{Dial: g.Start("10.0.1.1").Dial})
		defer p.Close()
		var s *core.Stream
		g.must(p.Call(t.Context(), "count", &s, 10))
		g.Cut(simnet.Path{From: "10.0.1.1", To: "10.0.0.1"})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if took := elapsed(func() { s.Next(ctx, nil) }); took != 2*time.Second {
			t.Errorf("a timeout of 2 s took %v", took)
		}
	})
}

// pipedClient starts a router, and returns it with a multiplexing client of it.
func (g *simGroup) pipedClient() (*Router, *core.Proxy) {
	r := NewRouter(g, Options{Pick: PickInOrder, Proxy: core.ProxyOptions{Dial: g.Start("10.0.1.1").Dial}})
	node := g.serve("10.0.1.2", core.DaemonOptions{Forward: r.Forward})
	p := core.NewProxy(node.URI("workers"), core.ProxyOptions{Dial: g.Start("10.0.1.3").Dial})
	g.t.Cleanup(func() { p.Close() })
	g.must(p.Ping(g.t.Context()))
	return r, p
}

func TestFrozenMemberDoesNotHoldPipe(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		g.join("10.0.0.1", simStore{}, core.DaemonOptions{})
		router, p := g.pipedClient()
		defer g.Cut(simnet.Path{From: "10.0.1.1", To: "10.0.0.1"})()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		p.Call(ctx, "put", nil, strings.Repeat("x", 100_000))
		p.Close()
		time.Sleep(time.Minute)
		if router.Clients() != 0 {
			t.Error("the router still has the client")
		}
	})
}

func TestCloseThroughPipeMakesNoSuspect(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		pay := expose.Method{Name: "pay", Contract: expose.Once, Func: func(context.Context, []any) (any, error) { return nil, nil }}
		g.join("10.0.0.1", &expose.Servant{Class: "Till", Methods: []expose.Method{pay}}, core.DaemonOptions{})
		router, p := g.pipedClient()
		group := router.enter("workers")
		defer router.leave(group)
		g.must(p.Call(t.Context(), "pay", nil))
		closed := group.now()
		p.Close()
		time.Sleep(time.Second)
		if group.view.Load().candidates[0].heardSince(closed) {
			t.Error("the router has probed the member")
		}
	})
}
