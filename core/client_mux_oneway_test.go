package core

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

// onewaySink counts the calls that have run to their end.
type onewaySink struct{ ran atomic.Int32 }

func (m *onewaySink) Record(ctx context.Context, millis int, _ string) {
	select {
	case <-time.After(time.Duration(millis) * time.Millisecond):
		m.ran.Add(1)
	case <-ctx.Done():
	}
}

// withSink runs f in simulated time, with the keepalive timeout of a group proxy.
func withSink(t *testing.T, f func(t *testing.T, d *Daemon, m *onewaySink, p *Proxy)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := simnet.NewLimited(1, time.Millisecond, simnet.Limits{Window: 256 << 10})
		ln, err := network.Start("10.0.0.1").Listen(t.Context(), "10.0.0.1:7000")
		if err != nil {
			t.Fatal(err)
		}
		d, err := NewDaemon(ln, DaemonOptions{})
		if err != nil {
			t.Fatal(err)
		}
		m := new(onewaySink)
		uri, err := d.Register("onewaySink", m, expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		served := start(func() error { return d.Serve(t.Context()) })
		p := NewProxy(uri, ProxyOptions{Dial: network.Start("10.0.0.2").Dial, SilenceTimeout: time.Second})
		defer func() {
			p.Close()
			d.Close()
			<-served
		}()
		f(t, d, m, p)
	})
}

func TestOnewayBurstIsDelivered(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(context.Context, *Daemon, *Proxy) error{
		"ping":     func(ctx context.Context, _ *Daemon, p *Proxy) error { return p.Ping(ctx) },
		"close":    func(_ context.Context, _ *Daemon, p *Proxy) error { return p.Close() },
		"release":  func(_ context.Context, _ *Daemon, p *Proxy) error { p.Release(); return nil },
		"shutdown": func(ctx context.Context, d *Daemon, _ *Proxy) error { return d.Shutdown(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			withSink(t, func(t *testing.T, d *Daemon, m *onewaySink, p *Proxy) {
				const calls = 10_000
				for i := range calls { // they end at different times, so the server never waits long
					if err := p.CallOneway(t.Context(), "record", 1+i%1000, "some twenty characters"); err != nil {
						t.Fatal(err)
					}
				}
				if err := then(t.Context(), d, p); err != nil {
					t.Error(err)
				}
				if time.Sleep(time.Minute); m.ran.Load() != calls {
					t.Errorf("%d of %d calls ran", m.ran.Load(), calls)
				}
			})
		})
	}
}

func TestOnewayCallsToStuckServer(t *testing.T) {
	withSink(t, func(t *testing.T, _ *Daemon, _ *onewaySink, p *Proxy) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		var err error
		start := time.Now()
		for i := 0; i < 10_000 && err == nil; i++ {
			err = p.CallOneway(ctx, "record", time.Hour.Milliseconds(), string(make([]byte, 1000)))
		}
		if !errors.Is(err, context.DeadlineExceeded) || OutcomeOf(err) != CallNotExecuted || time.Since(start) != 5*time.Second {
			t.Errorf("got %v after %v, want a call that is not sent by its deadline", err, time.Since(start))
		}
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.Ping(ctx); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, admission.ErrOverloaded) {
			t.Errorf("Ping: got %v, want a timeout that says that the server is busy", err)
		}
		if err := p.Close(); err != errUnconfirmed {
			t.Errorf("Close: got %v, want %v", err, errUnconfirmed)
		}
	})
}

func TestDrainingServerAnswersPing(t *testing.T) {
	withSink(t, func(t *testing.T, d *Daemon, _ *onewaySink, p *Proxy) {
		called := start(func() error { return p.Call(t.Context(), "record", nil, 10_000, "") })
		time.Sleep(time.Second)
		if err := errors.Join(d.Shutdown(t.Context()), <-called); err != nil {
			t.Error(err)
		}
	})
}

func (m *onewaySink) Items() iter.Seq[int] { return slices.Values(make([]int, 100_000)) }

// Otherwise Close would wait 30 s for a server that froze during an iteration.
func TestClosedStreamNeedsNoConfirmation(t *testing.T) {
	withSink(t, func(t *testing.T, _ *Daemon, _ *onewaySink, p *Proxy) {
		var s *Stream
		if err := p.Call(t.Context(), "items", &s); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := errors.Join(s.Close(t.Context()), p.Close()); err != nil || time.Since(began) != 0 {
			t.Errorf("got %v after %v, want no round trip", err, time.Since(began))
		}
	})
}
