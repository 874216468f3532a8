package failover

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

type mailbox struct {
	pause time.Duration
	got   *atomic.Int32
}

func (m *mailbox) Post() {
	time.Sleep(m.pause)
	m.got.Add(1)
}

// postThroughRouter makes one-way calls as a stock client does, which never pings.
func (g *simGroup) postThroughRouter(calls int, pause time.Duration) {
	dial := g.Start("10.0.1.1").Dial
	r := NewRouter(g, Options{Proxy: core.ProxyOptions{Dial: dial}})
	uri := g.serve("10.0.1.2", core.DaemonOptions{Forward: r.Forward}).URI("workers")
	p := core.NewProxy(uri, core.ProxyOptions{Dial: dial, Plain: true})
	defer p.Close()
	for range calls {
		g.must(p.CallOneway(g.t.Context(), "post"))
		time.Sleep(pause)
	}
}

func TestRouterKeepsConnectionWithBacklog(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		var got atomic.Int32
		d := g.join("10.0.0.1", &mailbox{50 * time.Millisecond, &got}, core.DaemonOptions{MaxOneway: 1})
		time.AfterFunc(200*time.Millisecond, func() { d.Shutdown(t.Context()) })
		g.postThroughRouter(300, 0)
		time.Sleep(time.Minute)
		if got.Load() != 300 {
			t.Errorf("%d of 300 calls have run", got.Load())
		}
	})
}

func TestRouterHoldsOnewayCallsThroughRestart(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		var got atomic.Int32
		d := g.join("10.0.0.1", &mailbox{got: &got}, core.DaemonOptions{})
		time.AfterFunc(500*time.Millisecond, func() { d.Shutdown(t.Context()) })
		time.AfterFunc(15*time.Second, func() {
			g.mu.Lock()
			g.uris = []python.URI{}
			g.mu.Unlock()
			g.join("10.0.0.2", &mailbox{got: &got}, core.DaemonOptions{})
		})
		g.postThroughRouter(4, 2*time.Second)
		time.Sleep(time.Minute)
		if got.Load() != 4 {
			t.Errorf("%d of 4 calls have run", got.Load())
		}
	})
}
