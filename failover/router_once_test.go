package failover_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
)

// stockKinds are the ways in which stock programs speak.
var stockKinds = map[string]core.ProxyOptions{
	"serpent":    {Serializer: "serpent"},
	"json":       {Serializer: "json"},
	"marshal":    {Serializer: "marshal"},
	"msgpack":    {Serializer: "msgpack", Plain: true},
	"Pyro4":      {Protocol: 48},
	"Pyro4 json": {Protocol: 48, Serializer: "json"},
}

// serveOnce serves an object whose method "pay" must run once.
func serveOnce(t *testing.T, opts expose.Options, pay func(context.Context, *core.Daemon) (any, error)) python.URI {
	t.Helper()
	ln, err := net.Listen("tcp", testport.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	return serveOnceOn(t, ln, opts, pay)
}

func serveOnceOn(t *testing.T, ln net.Listener, opts expose.Options, pay func(context.Context, *core.Daemon) (any, error)) python.URI {
	t.Helper()
	d, err := core.NewDaemon(ln, core.DaemonOptions{Answers: core.AnswerOptions{MaxBytes: 1 << 20}})
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("till", &expose.Servant{Class: "Till", Methods: []expose.Method{
		{Name: "pay", Params: []expose.Param{{Name: "note", Optional: true}}, Contract: expose.Once, Func: func(ctx context.Context, _ []any) (any, error) { return pay(ctx, d) }},
	}}, opts)
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	served.Go(func() { d.Serve(context.Background()) })
	t.Cleanup(func() {
		d.Close()
		served.Wait()
	})
	return uri
}

// routePatiently is route for a router that takes no member for silent, and connects by proxy.
func routePatiently(t *testing.T, proxy core.ProxyOptions, members ...python.URI) python.URI {
	t.Helper()
	opts := failover.Options{CallTimeout: time.Minute, SilenceTimeout: time.Minute, Proxy: proxy}
	return serveRouter(t, failover.NewRouter(failover.Static(members...), opts)).URI("tills")
}

// The router's connection breaks during each call.  The client gets the result, or the exception,
// that the member has kept.
func TestRouterGetsKeptAnswer(t *testing.T) {
	t.Parallel()
	for name, kind := range stockKinds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var conns sync.Map // the router's connections, by local address
			dial := func(ctx context.Context, network, address string) (net.Conn, error) {
				nc, err := new(net.Dialer).DialContext(ctx, network, address)
				if err == nil {
					conns.Store(nc.LocalAddr().String(), nc)
				}
				return nc, err
			}
			var ran atomic.Int64
			member := serveOnce(t, expose.Options{}, func(ctx context.Context, _ *core.Daemon) (any, error) {
				nc, _ := conns.Load(core.CallInfoFrom(ctx).Peer.String())
				nc.(net.Conn).Close()
				if ran.Add(1) == 2 {
					return nil, python.ValueError.New("no money")
				}
				return "paid", nil
			})
			p := core.NewProxy(routePatiently(t, core.ProxyOptions{Dial: dial}, member), kind)
			defer p.Close()
			var got string
			if err := p.Call(t.Context(), "pay", &got); err != nil || got != "paid" {
				t.Errorf("first call: got %q, %v, want paid", got, err)
			}
			if err := p.Call(t.Context(), "pay", nil); !errors.Is(err, python.ValueError) || ran.Load() != 2 {
				t.Errorf("second call: got %v after %d runs, want a ValueError after 2", err, ran.Load())
			}
		})
	}
}

// A member ends in the midst of a call.  Another one finds the result in what the object has noted,
// or runs the call if it had no effect.
func TestRouterAsksOtherMember(t *testing.T) {
	t.Parallel()
	for name, kind := range stockKinds {
		for when, takesEffect := range map[string]bool{"before the effect": false, "after the effect": true} {
			t.Run(name+", "+when, func(t *testing.T) {
				t.Parallel()
				var noted sync.Map
				var ended atomic.Bool
				var effects atomic.Int64
				opts := expose.Options{Outcome: func(_ context.Context, id string) (any, bool, error) {
					result, ran := noted.Load(id)
					return result, ran, nil
				}}
				pay := func(ctx context.Context, d *core.Daemon) (any, error) {
					ends := !ended.Swap(true)
					if !ends || takesEffect {
						effects.Add(1)
						noted.Store(string(core.CallIDFrom(ctx)), "paid")
					}
					if ends {
						d.Close()
					}
					return "paid", nil
				}
				p := core.NewProxy(routePatiently(t, core.ProxyOptions{}, serveOnce(t, opts, pay), serveOnce(t, opts, pay)), kind)
				defer p.Close()
				var got string
				if err := p.Call(t.Context(), "pay", &got); err != nil || got != "paid" || effects.Load() != 1 {
					t.Errorf("got %q, %v after %d effects, want paid after 1", got, err, effects.Load())
				}
			})
		}
	}
}

// Clients that connect for each call do not fill the member's table, which has room for 256 of
// them.
func TestRouterConfirmsAnswers(t *testing.T) {
	t.Parallel()
	member := serveOnce(t, expose.Options{}, func(context.Context, *core.Daemon) (any, error) { return nil, nil })
	uri := routePatiently(t, core.ProxyOptions{}, member)
	for n := range 400 {
		p := core.NewProxy(uri, stockKinds["serpent"])
		err := p.Call(t.Context(), "pay", nil)
		if p.Close(); err != nil {
			t.Fatalf("client %d: %v", n, err)
		}
	}
}

// A client in Go numbers its calls itself, also through a router.  That router ends during a call.
// The client asks another one, which finds the one member of three that knows the call.
func TestOnceSurvivesRouter(t *testing.T) {
	t.Parallel()
	for name, note := range map[string]string{"packed": "", "large": strings.Repeat("x", 100_000)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var routers [2]*core.Daemon
			var ran atomic.Int64
			pay := func(context.Context, *core.Daemon) (any, error) {
				ran.Add(1)
				routers[0].Close()
				return "paid" + note, nil
			}
			members := []python.URI{serveOnce(t, expose.Options{}, pay), serveOnce(t, expose.Options{}, pay), serveOnce(t, expose.Options{}, pay)}
			for i := range routers {
				opts := failover.Options{Pick: failover.PickInOrder, CallTimeout: time.Minute, SilenceTimeout: time.Minute}
				routers[i] = serveRouter(t, failover.NewRouter(failover.Static(slices.Clone(members)...), opts))
				slices.Reverse(members) // the second router connects the client to another member
			}
			p := failover.New("tills", failover.Static(routers[0].URI("tills"), routers[1].URI("tills")),
				failover.Options{Pick: failover.PickInOrder, CallTimeout: time.Minute, SilenceTimeout: time.Minute})
			defer p.Close()
			var got string
			if err := p.Call(t.Context(), "pay", &got, note); err != nil || got != "paid"+note || ran.Load() != 1 {
				t.Errorf("got %.10q, %v after %d runs, want paid after 1", got, err, ran.Load())
			}
		})
	}
}

// The client's connection breaks during a call, and the member that knows the call does not answer
// the router for a while.  The client is not told that nobody knows the call.
func TestRouterAsksMemberThatHangs(t *testing.T) {
	t.Parallel()
	const hangsFor = 6 // dials
	var client atomic.Pointer[net.Conn]
	var ran, dialled atomic.Int64
	pay := func(context.Context, *core.Daemon) (any, error) {
		ran.Add(1)
		return "paid", (*client.Load()).Close()
	}
	members := []python.URI{serveOnce(t, expose.Options{}, pay), serveOnce(t, expose.Options{}, pay)}
	opts := failover.Options{Pick: failover.PickInOrder, CallTimeout: time.Minute, SilenceTimeout: time.Minute}
	routing := opts
	routing.ConnectTimeout = 200 * time.Millisecond
	routing.Proxy.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if _, first := members[0].Address(); address == first && ran.Load() > 0 && dialled.Add(1) <= hangsFor {
			<-ctx.Done()
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	opts.Proxy.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := new(net.Dialer).DialContext(ctx, network, address)
		client.Store(&nc)
		return nc, err
	}
	router := serveRouter(t, failover.NewRouter(failover.Static(members...), routing))
	p := failover.New("tills", failover.Static(router.URI("tills")), opts)
	defer p.Close()
	var got string
	if err := p.Call(t.Context(), "pay", &got); err != nil || got != "paid" || ran.Load() != 1 {
		t.Errorf("got %q, %v after %d runs, want paid after 1", got, err, ran.Load())
	}
}

// The member ends during a call and takes the answer with it.  The client learns that nobody knows
// what became of the call, which does not run again.
func TestOnceThroughRouterIsLost(t *testing.T) {
	t.Parallel()
	var ran atomic.Int64
	pay := func(_ context.Context, d *core.Daemon) (any, error) {
		ran.Add(1)
		return nil, d.Close()
	}
	uri := routePatiently(t, core.ProxyOptions{}, serveOnce(t, expose.Options{}, pay), serveOnce(t, expose.Options{}, pay))
	p := failover.New("tills", failover.Static(uri), failover.Options{CallTimeout: time.Minute, SilenceTimeout: time.Minute})
	defer p.Close()
	err := p.Call(t.Context(), "pay", nil)
	if core.OutcomeOf(err) != core.CallUnknown || !errors.Is(err, core.ErrUnknownCall) || ran.Load() != 1 {
		t.Errorf("got %v after %d runs, want that nobody knows the call, after 1", err, ran.Load())
	}
}

// The connection to a member breaks while it runs a call.  Its object is not asked about the call,
// by the other member either: that would keep the call from taking effect.
// Time is simulated, since the proxy does ask the other member if the first is slow to answer.
func TestBrokenConnectionSparesNotedCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sockets := simnet.New(1, 100*time.Microsecond).Start("127.0.0.1")
		defer sockets.Kill()
		var conns sync.Map // by their local addresses
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := sockets.Dial(ctx, network, address)
			if err == nil {
				conns.Store(nc.LocalAddr().String(), nc)
			}
			return nc, err
		}
		var ran, asked atomic.Int64
		opts := expose.Options{Outcome: func(context.Context, string) (any, bool, error) {
			asked.Add(1)
			return nil, false, nil
		}}
		pay := func(ctx context.Context, _ *core.Daemon) (any, error) {
			ran.Add(1)
			nc, _ := conns.Load(core.CallInfoFrom(ctx).Peer.String())
			return "paid", nc.(net.Conn).Close()
		}
		member := func(address string) python.URI {
			ln, err := sockets.Listen(t.Context(), address)
			if err != nil {
				t.Fatal(err)
			}
			return serveOnceOn(t, ln, opts, pay)
		}
		p := failover.New("tills", failover.Static(member("127.0.0.1:1"), member("127.0.0.1:2")),
			failover.Options{CallTimeout: time.Minute, SilenceTimeout: time.Minute, Proxy: core.ProxyOptions{Dial: dial}})
		defer p.Close()
		if err := p.Call(t.Context(), "pay", nil); err != nil || ran.Load() != 1 {
			t.Errorf("got %v after %d runs and %d questions to the object, want one run", err, ran.Load(), asked.Load())
		}
	})
}
