package failover

import (
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

func TestCallLeavesDrainingMemberOnlyIfSilent(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ plain, fallsSilent bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				draining := g.join("10.0.0.1", new(simWorker), core.DaemonOptions{})
				other := new(simWorker)
				g.join("10.0.0.2", other, core.DaemonOptions{})
				p := New("workers", g, Options{
					Pick:           PickInOrder,
					Contracts:      map[string]expose.Contract{"work": expose.Idempotent},
					CallTimeout:    15 * time.Second,
					SilenceTimeout: time.Minute,
					Proxy:          core.ProxyOptions{Dial: g.Start("10.0.1.1").Dial, Plain: tt.plain},
				})
				defer p.Close()
				time.AfterFunc(time.Second, func() { draining.Shutdown(t.Context()) })
				if tt.fallsSilent {
					time.AfterFunc(4*time.Second, func() { g.Cut(simnet.Path{From: "10.0.0.1", To: "10.0.1.1"}) })
				}
				g.must(p.Call(t.Context(), "work", nil, 7))
				if repeated := other.runs.Load() > 0; repeated != tt.fallsSilent {
					t.Errorf("the other member ran the call %d times", other.runs.Load())
				}
			})
		})
	}
}

type simStore struct{}

func (simStore) Put(string) {}

func TestUploadSurvivesDrain(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		draining := g.join("10.0.0.1", simStore{}, core.DaemonOptions{})
		g.join("10.0.0.2", simStore{}, core.DaemonOptions{})
		g.SetRate(simnet.Path{From: "10.0.1.1", To: "10.0.0.1"}, 1<<20)
		p := New("stores", g, Options{Pick: PickInOrder, Proxy: core.ProxyOptions{Dial: g.Start("10.0.1.1").Dial, Plain: true}})
		defer p.Close()
		time.AfterFunc(1500*time.Millisecond, func() { draining.Shutdown(t.Context()) })
		g.must(p.Call(t.Context(), "put", nil, strings.Repeat("x", 3<<20)))
	})
}

type simTicker struct{}

func (simTicker) Ticks() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := 0; yield(i); i++ {
			time.Sleep(2 * time.Second)
		}
	}
}

// A stream continues during a drain, so the router needs notices for the items that are requested later.
func TestSlowItemOfDrainingMemberGetsNotices(t *testing.T) {
	simulate(t, func(t *testing.T, g *simGroup) {
		draining := g.join("10.0.0.1", simTicker{}, core.DaemonOptions{})
		p := core.NewProxy(draining.URI("worker"), core.ProxyOptions{Dial: g.Start("10.0.1.1").Dial, Plain: true})
		defer p.Close()
		var stream *core.Stream
		g.must(p.Call(t.Context(), "ticks", &stream))
		defer stream.Close(t.Context())
		g.must(stream.Next(t.Context(), nil))
		go draining.Shutdown(t.Context())
		time.Sleep(time.Second)

		isDraining := make(chan bool, 1)
		time.AfterFunc(1500*time.Millisecond, func() { isDraining <- p.IsDraining() })
		g.must(stream.Next(t.Context(), nil))
		if !<-isDraining {
			t.Error("no notice has arrived during the wait for the item")
		}
	})
}
