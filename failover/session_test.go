package failover

import (
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

type cart struct{ items atomic.Int64 }

func (c *cart) Add() int64 { return c.items.Add(1) }

func (c *cart) Touch() {}

func (c *cart) Prices() iter.Seq[int] { return slices.Values([]int{1, 2, 3}) }

// serveCarts serves a cart for each connection until the test ends.
func serveCarts(t *testing.T, network *simnet.Network, host string, opts core.DaemonOptions) python.URI {
	t.Helper()
	ln, err := network.Start(host).Listen(t.Context(), host+":7000")
	if err != nil {
		t.Fatal(err)
	}
	d, err := core.NewDaemon(ln, opts)
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { d.Serve(context.Background()) })
	t.Cleanup(func() {
		d.Close()
		serving.Wait()
	})
	uri, err := d.Register("cart", &expose.Factory{
		Like: new(cart), Mode: expose.InstanceSession, New: func(context.Context) (any, error) { return new(cart), nil },
	}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return uri
}

func TestHealthCheckKeepsSession(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ maxConns, serverConns int }{
		"no limit":       {},
		"one connection": {maxConns: 1},
		"some":           {maxConns: 4},
		"a full server":  {serverConns: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := simnet.New(1, time.Millisecond)
				uri := serveCarts(t, network, "10.0.0.1", core.DaemonOptions{MaxConnections: tt.serverConns})
				opts := core.ProxyOptions{Plain: true, MaxConns: tt.maxConns, Dial: network.Start("10.0.0.9").Dial}
				p := New("carts", Static(uri), Options{Proxy: opts})
				defer p.Close()
				for want := 1; want <= 20; want++ {
					var got int
					var receipt Receipt
					if err := p.Call(WithReceipt(t.Context(), &receipt), "add", &got); err != nil || got != want {
						t.Fatalf("got %d, %v, want %d", got, err, want)
					}
					if len(receipt.Tries) != 1 { // in a larger group the retry would reach another session
						t.Fatalf("the call was retried: %v", &receipt)
					}
					time.Sleep(time.Second)
					if err := p.CallOneway(t.Context(), "touch"); err != nil {
						t.Fatal(err)
					}
					time.Sleep(time.Duration(want) * 500 * time.Microsecond) // the next call meets each step of the PING
				}
			})
		})
	}
}

func TestCloseOutlastsPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(1, time.Millisecond)
		uri := serveCarts(t, network, "10.0.0.1", core.DaemonOptions{})
		p := New("carts", Static(uri), Options{Proxy: core.ProxyOptions{Dial: network.Start("10.0.0.9").Dial}})
		if err := p.Call(t.Context(), "touch", nil); err != nil {
			t.Error(err)
		}
		network.Stall(20*time.Second, simnet.Path{From: "10.0.0.9", To: "10.0.0.1"})
		if err := p.CallOneway(t.Context(), "touch"); err != nil {
			t.Error(err)
		}
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
}

// soleMember resolves every name to one member, which can be replaced.
type soleMember struct{ atomic.Pointer[python.URI] }

func (m *soleMember) Group(ctx context.Context, name string) (Group, error) {
	return Group{Name: name, Members: []Member{{URI: *m.Load(), Alive: true}}}, nil
}

func TestRoutedStreamStaysWithFormerMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(1, time.Millisecond)
		opts := core.ProxyOptions{Plain: true, Dial: network.Start("10.0.0.9").Dial}
		var member soleMember
		member.Store(new(serveCarts(t, network, "10.0.0.1", core.DaemonOptions{})))
		router := NewRouter(&member, Options{Proxy: opts})
		var client atomic.Pointer[session]
		uri := serveCarts(t, network, "10.0.0.3", core.DaemonOptions{Forward: func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) {
			f, err := router.Forward(ctx, v)
			if err == nil {
				client.Store(f.(*session))
			}
			return f, err
		}})
		uri.Object = "carts"
		p := core.NewProxy(uri, opts)
		defer p.Close()
		var prices *core.Stream
		if err := p.Call(t.Context(), "prices", &prices); err != nil {
			t.Fatal(err)
		}

		// A Go client sends no call over the connection of a stream, so move the session directly.
		next := serveCarts(t, network, "10.0.0.2", core.DaemonOptions{})
		member.Store(&next)
		s := client.Load()
		for range 3 {
			synctest.Sleep(3 * time.Second)
			if err := s.group.do(t.Context(), request{kind: forward, name: "connect", session: s}); err != nil {
				t.Fatal(err)
			}
		}
		if s.member.uri.String() != next.String() {
			t.Fatalf("the session is at %v, want %v", s.member.uri, next)
		}
		items := 0
		for _, err := range prices.All(t.Context()) {
			if items++; err != nil {
				t.Fatal(err)
			}
		}
		if synctest.Wait(); items != 3 || s.former != nil {
			t.Errorf("got %d items, want 3; still connected to the former member: %t", items, s.former != nil)
		}
	})
}
