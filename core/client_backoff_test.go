package core

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

// backoffBench has proxies that share a backoff from one server, in simulated time.
type backoffBench struct {
	network *simnet.Network
	backoff ConnectBackoff
	dials   atomic.Int64
}

func (b *backoffBench) proxy(t *testing.T) *Proxy {
	client := b.network.Start("client")
	p := NewProxy(must(python.ParseURI("PYRO:Pyro.Daemon@10.0.0.1:1")), ProxyOptions{
		Backoff:        &b.backoff,
		ConnectTimeout: 500 * time.Millisecond,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			b.dials.Add(1)
			return client.Dial(ctx, network, address)
		},
	})
	t.Cleanup(func() { p.Close() })
	return p
}

func (b *backoffBench) serve(t *testing.T, handshakeTakes time.Duration) {
	ln := must(b.network.Start("10.0.0.1").Listen(t.Context(), "10.0.0.1:1"))
	d := must(NewDaemon(ln, DaemonOptions{ValidateHandshake: func(ctx context.Context, _ any) (any, error) {
		if CallInfoFrom(ctx).Object == "hung" {
			<-ctx.Done()
		}
		select {
		case <-time.After(handshakeTakes):
		case <-ctx.Done():
		}
		return "hello", nil
	}}))
	var serving sync.WaitGroup
	serving.Go(func() { d.Serve(t.Context()) })
	t.Cleanup(serving.Wait)
}

func TestProxiesShareTheirBackoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &backoffBench{network: simnet.New(1, time.Millisecond)}
		var callers sync.WaitGroup
		for range 10 {
			p := b.proxy(t)
			callers.Go(func() {
				for range 200 {
					err := p.Ping(t.Context())
					if !errors.Is(err, syscall.ECONNREFUSED) || OutcomeOf(err) != CallNotExecuted {
						t.Errorf("got %v, want the refusal", err)
						return
					}
					time.Sleep(50 * time.Millisecond)
				}
			})
		}
		callers.Wait()
		if b.dials.Load() > 60 {
			t.Errorf("2,000 calls in 10 s dialed %d times, want at most 60", b.dials.Load())
		}

		b.serve(t, 0)
		time.Sleep(maxConnectPause)
		for range 3 {
			if err := b.proxy(t).Ping(t.Context()); err != nil {
				t.Errorf("after the server's return: %v", err)
			}
		}
	})
}

func TestSlowHandshakeOutlastsItsCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &backoffBench{network: simnet.New(1, time.Millisecond)}
		b.serve(t, 1500*time.Millisecond)
		p := b.proxy(t)
		var err error
		for range 10 {
			began := time.Now()
			err = p.Ping(t.Context())
			if waited := time.Since(began); waited > p.opts.ConnectTimeout {
				t.Errorf("a caller waited for %v", waited)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if err != nil || b.dials.Load() != 3 {
			t.Errorf("got %v after %d dials, want a connection after handshakes of 0.5, 1 and 1.5 s", err, b.dials.Load())
		}
	})
}

func TestHungObjectDoesNotKeepProxiesFromOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := &backoffBench{network: simnet.New(1, time.Millisecond)}
		b.serve(t, 0)
		healthy := b.proxy(t)
		hung := proxyFor(t, must(python.ParseURI("PYRO:hung@10.0.0.1:1")), healthy.opts)
		for range 2 {
			if err := hung.Ping(t.Context()); !errors.Is(err, python.TimeoutError) || b.dials.Load() != 1 {
				t.Fatalf("got %v after %d dials, want the timeout of the first", err, b.dials.Load())
			}
		}
		if err := healthy.Ping(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
