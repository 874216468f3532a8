package nameserver

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

const keptHost = "10.0.0.1"

// keptBench is a prober with real probes of one daemon, which has the members a, b and c of group g.
type keptBench struct {
	*proberBench
	network  *simnet.Network
	process  *simnet.Process
	daemon   *core.Daemon
	listener *exhaustibleListener
	dials    atomic.Int64
	advance  func(time.Duration)
}

type exhaustibleListener struct {
	net.Listener
	isOutOfFiles atomic.Bool
}

func (l *exhaustibleListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err == nil && l.isOutOfFiles.Load() {
		return nil, syscall.EMFILE
	}
	return nc, err
}

type adder struct{}

func (adder) Add(a, b int) int { return a + b }

func startKeptBench(t *testing.T, opts core.DaemonOptions, prepare ...func(*keptBench)) *keptBench {
	b := &keptBench{proberBench: newProberBench(), network: simnet.New(1, time.Millisecond)}
	b.process = b.network.Start(keptHost)
	ln, err := b.process.Listen(t.Context(), keptHost+":1")
	if err != nil {
		t.Fatal(err)
	}
	b.listener = &exhaustibleListener{Listener: ln}
	b.daemon, err = core.NewDaemon(b.listener, opts)
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a", "b", "c"} {
		if _, err := b.daemon.Register(id, adder{}, expose.Options{}); err != nil {
			t.Fatal(err)
		}
		b.joinAt(t, "g", keptHost, id)
	}
	var serving sync.WaitGroup
	serving.Go(func() { b.daemon.Serve(t.Context()) })
	t.Cleanup(serving.Wait)

	node := b.network.Start("node")
	b.probe, b.list = nil, nil
	b.Proxy.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		b.dials.Add(1)
		return node.Dial(ctx, network, address)
	}
	for _, f := range prepare {
		f(b)
	}
	b.advance = b.start(t)
	b.advance(2*time.Second + probeInterval/2)
	return b
}

func TestHealthChecksConnectTwiceAMinute(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := startKeptBench(t, core.DaemonOptions{})
		for range 10 {
			b.dials.Store(0)
			b.advance(30 * time.Second)
			if dials := b.dials.Load(); dials < 1 || dials > 2 || b.suspects("g") != 0 {
				t.Fatalf("got %d connections in 30 s and %d suspects, want one or two, and none", dials, b.suspects("g"))
			}
		}
	})
}

func TestFailuresShowOnAKeptConnection(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		fail     func(*keptBench)
		within   time.Duration
		suspects int
	}{
		"killed":       {func(b *keptBench) { b.process.Kill() }, probeInterval, 3},
		"unregistered": {func(b *keptBench) { b.daemon.Unregister("b") }, probeInterval, 1},
		"shut down":    {func(b *keptBench) { b.daemon.Shutdown(context.Background()) }, probeInterval, 3},
		"cut off":      {func(b *keptBench) { b.network.Cut(simnet.Path{From: "node", To: keptHost}) }, 3500 * time.Millisecond, 3},
		"out of files": {func(b *keptBench) {
			b.listener.isOutOfFiles.Store(true)
			b.network.Start("client").Dial(context.Background(), "tcp", keptHost+":1")
		}, 3500 * time.Millisecond, 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startKeptBench(t, core.DaemonOptions{})
				tt.fail(b)
				b.advance(tt.within)
				if got := b.suspects("g"); got != tt.suspects {
					t.Errorf("got %d suspects after %v, want %d", got, tt.within, tt.suspects)
				}
			})
		})
	}
}

func TestBrokenConnectionIsNoVerdict(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := startKeptBench(t, core.DaemonOptions{})
		for _, breakIt := range []func(...simnet.Path){b.network.Reset, b.network.Forget} {
			b.dials.Store(0)
			breakIt(simnet.Path{From: "node", To: keptHost})
			b.advance(5 * time.Second)
			if b.dials.Load() != 1 {
				t.Errorf("got %d new connections, want one", b.dials.Load())
			}
		}
		for _, c := range b.store.Commands() {
			if c.Kind == fsm.KindHealth {
				t.Errorf("got the verdicts %+v", c.Verdicts)
			}
		}
	})
}

func TestHealthCheckDelaysNoDrain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := startKeptBench(t, core.DaemonOptions{DrainTimeout: time.Minute})
		began := time.Now()
		if err := b.daemon.Shutdown(t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("got %v after %v, want no wait", err, time.Since(began))
		}
	})
}

func TestHealthCheckLeavesATightLimitToTheClients(t *testing.T) {
	t.Parallel()
	for _, opts := range []core.DaemonOptions{{MaxConnections: 4}, {MaxConnectionsPerClient: 4}} {
		synctest.Test(t, func(t *testing.T) {
			b := startKeptBench(t, opts)
			if clients := b.daemon.Clients(); len(clients) != 0 || b.suspects("g") != 0 {
				t.Errorf("got the clients %v and %d suspects between two probes", clients, b.suspects("g"))
			}
		})
	}
}
