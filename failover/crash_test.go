package failover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

var readOnlyPredict = map[string]expose.Contract{"predict": expose.ReadOnly}

// diesAfter is a member whose process ends that long after it has got a request.
func diesAfter(d time.Duration, deaths *atomic.Int32) func(context.Context, string) error {
	var isDead atomic.Bool
	return func(ctx context.Context, method string) error {
		switch {
		case isDead.Load():
			return refuse(ctx, method)
		case method != "predict":
			return nil
		}
		deaths.Add(1)
		time.Sleep(d)
		isDead.Store(true)
		return &core.TransportError{Endpoint: "fake", Op: "read reply", Written: true, Err: io.EOF}
	}
}

func TestRequestEndsOnlyMaxCrashesMembers(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		limit, want int
		dying       time.Duration // A slow death lets hedges begin.
	}{{0, 6, 0}, {3, 3, 0}, {1, 1, 0}, {2, 2, 0}, {-1, 6, 0}, {3, 3, 2 * time.Second}, {2, 2, 2 * time.Second}, {1, 1, 2 * time.Second}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGroup("a", "b", "c", "d", "e", "f")
				var deaths atomic.Int32
				for _, r := range g.replicas {
					r.set(diesAfter(tt.dying, &deaths))
				}
				var log strings.Builder
				logger := slog.New(slog.NewTextHandler(&log, nil))
				p := g.proxy(t, Options{MaxCrashes: tt.limit, Contracts: readOnlyPredict, CallTimeout: time.Minute, Logger: logger})
				err := p.Call(t.Context(), "predict", nil)
				p.Close()
				if warnings := strings.Count(log.String(), "MaxCrashes"); warnings > 1 || (warnings == 1) != (tt.limit == 0) {
					t.Errorf("got %d warnings", warnings)
				}
				saysWhy := strings.Contains(fmt.Sprint(err), "MaxCrashes")
				if int(deaths.Load()) != tt.want || core.OutcomeOf(err) != core.CallUnknown || saysWhy != (tt.limit > 0) {
					t.Errorf("got %v after %d deaths", err, deaths.Load())
				}
			})
		})
	}
}

func TestResetOfLongIdleMemberIsNoCrash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for idle, isCrash := range map[time.Duration]bool{0: true, 10 * time.Second: false} {
			g := newFakeGroup("a", "b")
			p := g.proxy(t, Options{MaxCrashes: 1, Contracts: readOnlyPredict, Pick: PickInOrder})
			if err := p.Call(t.Context(), "predict", nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(idle)
			g.replica("a").set(func(ctx context.Context, method string) error {
				g.replica("a").set(refuse)
				return cutOff(ctx, method)
			})
			if err := p.Call(t.Context(), "predict", nil); (err != nil) != isCrash {
				t.Errorf("after %v: got %v", idle, err)
			}
		}
	})
}

// servePredict serves an object on loopback, whose method calls onCall.
func servePredict(t *testing.T, id string, opts core.DaemonOptions, onCall func(*core.Daemon)) (*core.Daemon, python.URI) {
	t.Helper()
	d, err := core.Listen("127.0.0.1:0", opts)
	if err != nil {
		t.Fatal(err)
	}
	predict := expose.Method{Name: "predict", Waits: true, Func: func(context.Context, []any) (any, error) {
		onCall(d)
		return nil, nil
	}}
	uri, err := d.Register(id, &expose.Servant{Class: "Model", Methods: []expose.Method{predict}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { d.Serve(t.Context()) })
	t.Cleanup(serving.Wait)
	return d, uri
}

func TestWhichEndOfServerIsCrash(t *testing.T) {
	t.Parallel()
	for _, plain := range []bool{false, true} {
		for _, kind := range []string{"crash", "stopping", "node", "router"} {
			t.Run(fmt.Sprintf("%s, plain=%v", kind, plain), func(t *testing.T) {
				var proxy atomic.Pointer[Proxy]
				var first python.URI
				switch kind {
				case "crash":
					_, first = servePredict(t, "model", core.DaemonOptions{}, func(d *core.Daemon) { d.Close() })
				case "node":
					_, first = servePredict(t, "Pyro.NameServer", core.DaemonOptions{}, func(d *core.Daemon) { d.Close() })
				case "stopping":
					_, first = servePredict(t, "model", core.DaemonOptions{}, func(d *core.Daemon) {
						member := proxy.Load().view.Load().candidates[0]
						d.Shutdown(t.Context())
						for !member.endpoint.IsDraining() && t.Context().Err() == nil {
							time.Sleep(time.Millisecond)
						}
						d.Close()
					})
				case "router":
					var node atomic.Pointer[core.Daemon]
					_, member := servePredict(t, "model", core.DaemonOptions{}, func(*core.Daemon) { node.Load().Close() })
					d, _ := servePredict(t, "unused", core.DaemonOptions{Forward: NewRouter(Static(member), Options{}).Forward}, nil)
					node.Store(d)
					first = d.URI("model")
				}
				_, second := servePredict(t, "model", core.DaemonOptions{}, func(*core.Daemon) {})
				p := New("model", Static(first, second), Options{
					MaxCrashes: 1, Contracts: readOnlyPredict, Pick: PickInOrder, Proxy: core.ProxyOptions{Plain: plain},
					AttemptTimeout: time.Minute, ConnectTimeout: time.Minute, SilenceTimeout: time.Minute,
				})
				defer p.Close()
				proxy.Store(p)
				if err := p.Call(t.Context(), "predict", nil); (err != nil) != (kind == "crash") {
					t.Errorf("got %v", err)
				}
			})
		}
	}
}

func TestClientHeedsCrashLimitOfRouter(t *testing.T) {
	t.Parallel()
	var deaths atomic.Int32
	members := make([]python.URI, 6)
	for i := range members {
		_, members[i] = servePredict(t, "model", core.DaemonOptions{}, func(d *core.Daemon) {
			deaths.Add(1)
			d.Close()
		})
	}
	opts := Options{MaxCrashes: 3, Contracts: readOnlyPredict, Proxy: core.ProxyOptions{Plain: true}, SilenceTimeout: time.Minute}
	node, _ := servePredict(t, "unused", core.DaemonOptions{Forward: NewRouter(Static(members...), opts).Forward}, nil)
	p := New("model", Static(node.URI("model")), opts)
	defer p.Close()
	if err := p.Call(t.Context(), "predict", nil); core.OutcomeOf(err) != core.CallUnknown || deaths.Load() != 3 {
		t.Errorf("got %v after %d deaths", err, deaths.Load())
	}
}

func TestOnlySilenceAfterRequestCounts(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ plain, wereSilentBefore bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			simulate(t, func(t *testing.T, g *simGroup) {
				const size = 6
				silence := func(i int) { g.Cut(simnet.Path{From: fmt.Sprint("10.0.0.", i+1), To: "10.0.1.1"}) }
				var isPoisonous atomic.Bool
				var silenced [size]atomic.Bool
				for i := range size {
					predict := expose.Method{Name: "predict", Contract: expose.ReadOnly, Func: func(context.Context, []any) (any, error) {
						if isPoisonous.Load() {
							silenced[i].Store(true)
							silence(i)
						}
						return nil, nil
					}}
					g.join(fmt.Sprint("10.0.0.", i+1), &expose.Servant{Class: "Model", Methods: []expose.Method{predict}}, core.DaemonOptions{})
				}
				p := New("workers", g, Options{MaxCrashes: 3, Proxy: core.ProxyOptions{Dial: g.Start("10.0.1.1").Dial, Plain: tt.plain}})
				defer p.Close()
				for range 100 {
					g.must(p.Call(t.Context(), "predict", nil))
				}
				if tt.wereSilentBefore {
					for i := range size - 1 {
						silence(i)
					}
					g.must(p.Call(t.Context(), "predict", nil))
					return
				}
				isPoisonous.Store(true)
				err := p.Call(t.Context(), "predict", nil)
				reached := 0
				for i := range silenced {
					if silenced[i].Load() {
						reached++
					}
				}
				if reached != 3 || !errors.Is(err, errCrashes) || core.OutcomeOf(err) != core.CallUnknown {
					t.Errorf("got %v after %d members fell silent", err, reached)
				}
			})
		})
	}
}

func TestMemberThatLeftCountsOnlyIfItWasSilent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, isSilent := range []bool{false, true} {
			g := newFakeGroup("a", "b")
			die := diesAfter(8*time.Second, new(atomic.Int32))
			g.replica("a").set(func(ctx context.Context, method string) error {
				if isSilent && method == "ping" {
					return hang(ctx, method)
				}
				return die(ctx, method)
			})
			g.replica("b").set(refuse)
			time.AfterFunc(3*time.Second, func() { g.remove("a") })
			p := g.proxy(t, Options{MaxCrashes: 1, Contracts: readOnlyPredict, Pick: PickInOrder})
			if err := p.Call(t.Context(), "predict", nil); errors.Is(err, errCrashes) != isSilent {
				t.Errorf("silent=%v: got %v", isSilent, err)
			}
		}
	})
}

func TestCallGoesOnAfterSilentMembersStopGracefully(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := newFakeGroup("a", "b", "c", "new")
		for _, name := range []string{"a", "b", "c"} {
			r := g.replica(name)
			r.set(func(_ context.Context, method string) error {
				if method != "predict" {
					return nil
				}
				r.set(halfOpen) // as if it held the GIL
				time.Sleep(5 * time.Second)
				r.set(refuse)
				return &core.TransportError{Endpoint: "fake", Op: "read reply", Written: true, Err: errcode.ErrNoCrash}
			})
		}
		mustCall(t, g.proxy(t, Options{MaxCrashes: 3, Contracts: readOnlyPredict, Pick: PickInOrder}), "predict")
	})
}
