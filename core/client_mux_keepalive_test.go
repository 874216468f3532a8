package core

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// wall is a firewall in front of a daemon, in memory.
type wall struct {
	ln    *pipeListener
	dials atomic.Int32
	epoch atomic.Int32                  // connections of an earlier one are forgotten: what is sent on them is taken, and lost
	gate  atomic.Pointer[chan struct{}] // nil, or nothing passes until it is closed
}

func (w *wall) dial(ctx context.Context, network, address string) (net.Conn, error) {
	w.dials.Add(1)
	out, err := w.ln.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	client, in := net.Pipe()
	epoch := w.epoch.Load()
	go w.pass(out, in, epoch)
	go w.pass(in, out, epoch)
	return client, nil
}

func (w *wall) pass(dst, src net.Conn, epoch int32) {
	defer src.Close()
	taken := make(chan []byte, 10_000) // as the system's buffers, so that nobody waits for the other side to read
	defer close(taken)
	go func() {
		for b := range taken {
			dst.Write(b)
		}
	}()
	buf := make([]byte, 4096)
	for {
		n, err := src.Read(buf)
		if gate := w.gate.Load(); gate != nil {
			<-*gate
		}
		forgotten := epoch != w.epoch.Load()
		if err != nil && !forgotten {
			dst.Close()
		}
		if err != nil {
			return
		}
		if !forgotten {
			taken <- bytes.Clone(buf[:n])
		}
	}
}

func (w *wall) forget() { w.epoch.Add(1) }

// stop lets nothing pass for d, and everything then.
func (w *wall) stop(d time.Duration) {
	gate := make(chan struct{})
	w.gate.Store(&gate)
	time.AfterFunc(d, func() {
		w.gate.Store(nil)
		close(gate)
	})
}

// behindWall runs f with a proxy that connects to an account through a wall, in virtual time.
func behindWall(t *testing.T, opts ProxyOptions, f func(t *testing.T, w *wall, a *account, p *Proxy)) {
	t.Parallel()
	inBubble(t, DaemonOptions{}, func(t *testing.T, ln *pipeListener, a *account, uri python.URI) {
		w := &wall{ln: ln}
		opts.Dial = w.dial
		p := NewProxy(uri, opts)
		f(t, w, a, p)
		p.Close()
	})
}

// kinds are the two kinds of connections.
var kinds = map[string]ProxyOptions{"shared": {}, "plain": {Plain: true}}

// When a firewall forgets the connections while calls are made, those of one second are late at
// most.
func TestForgottenWhileCalling(t *testing.T) {
	t.Parallel()
	for name, opts := range kinds {
		t.Run(name, func(t *testing.T) {
			behindWall(t, opts, func(t *testing.T, w *wall, a *account, p *Proxy) {
				warmUp(t, a, p)
				const calls = 150
				failed := make(chan error, calls)
				for i := range calls {
					if i == 20 {
						w.forget()
					}
					go func() {
						ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
						defer cancel()
						failed <- p.Call(ctx, "sum", nil, 1, 2)
					}()
					time.Sleep(100 * time.Millisecond)
				}
				bad := 0
				for range calls {
					if err := <-failed; err != nil {
						bad++
					}
				}
				t.Logf("%d of %d calls failed", bad, calls)
				if bad == 0 || bad > 10 {
					t.Errorf("%d of %d calls failed, want at least the first and at most 10", bad, calls)
				}
			})
		})
	}
}

// warmUp makes eight calls at once, so that a proxy with plain connections has as many.
func warmUp(t *testing.T, a *account, p *Proxy) {
	done := make(chan error)
	for range 8 {
		go func() { done <- p.Call(t.Context(), "block", nil, "x") }()
	}
	for range 8 {
		<-a.entered
	}
	for range 8 {
		a.release <- struct{}{}
	}
	for range 8 {
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}

// Connections that were idle for long and are forgotten cost no call, and little time.
func TestForgottenWhileIdle(t *testing.T) {
	t.Parallel()
	for name, opts := range kinds {
		t.Run(name, func(t *testing.T) {
			behindWall(t, opts, func(t *testing.T, w *wall, a *account, p *Proxy) {
				warmUp(t, a, p)
				dials := w.dials.Load()
				time.Sleep(time.Minute)
				if err := p.Call(t.Context(), "sum", nil, 1, 2); err != nil || w.dials.Load() != dials {
					t.Errorf("after a minute: got %v with %d new connections, want none", err, w.dials.Load()-dials)
				}
				time.Sleep(time.Minute)
				w.forget()
				began := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				if err := p.Call(ctx, "sum", nil, 1, 2); err != nil || time.Since(began) > time.Second {
					t.Errorf("forgotten: got %v after %v, want an answer within a second", err, time.Since(began))
				}
			})
		})
	}
}

// Oneway calls get no answer, and yet only those of a second are lost.
func TestForgottenWithOneway(t *testing.T) {
	t.Parallel()
	for name, opts := range kinds {
		t.Run(name, func(t *testing.T) {
			behindWall(t, opts, func(t *testing.T, w *wall, a *account, p *Proxy) {
				for i := range 100 {
					if i == 20 {
						w.forget()
					}
					if err := p.CallOneway(t.Context(), "deposit", "x", 1); err != nil {
						t.Errorf("call %d: %v", i, err)
					}
					time.Sleep(100 * time.Millisecond)
				}
				synctest.Wait()
				if n := a.Deposit("x", 0); n < 90 || n == 100 {
					t.Errorf("%d of 100 calls arrived, want at least 90", n)
				}
			})
		})
	}
}

// A call without a deadline ends when its connection does not answer for SilenceTimeout; that it
// ran is not excluded.
func TestForgottenWithoutDeadline(t *testing.T) {
	t.Parallel()
	for _, timeout := range []time.Duration{0, 3 * time.Second, time.Second, 300 * time.Millisecond} {
		t.Run(timeout.String(), func(t *testing.T) {
			behindWall(t, ProxyOptions{SilenceTimeout: timeout}, func(t *testing.T, w *wall, a *account, p *Proxy) {
				done := start(func() error { return p.Call(context.Background(), "block", nil, "x") })
				<-a.entered
				time.Sleep(time.Minute)
				w.forget()
				a.release <- struct{}{}
				select {
				case err := <-done:
					if !errors.Is(err, ErrSilent) || OutcomeOf(err) != CallUnknown {
						t.Errorf("got %v, want that the outcome is not known, as the server is silent", err)
					}
				case <-time.After(cmp.Or(timeout, time.Minute)):
					t.Error("it still waits")
				}
			})
		})
	}
}

// A server that pauses for less than half of SilenceTimeout loses no call, whenever it does so.
func TestKeepaliveToleratesPause(t *testing.T) {
	behindWall(t, ProxyOptions{SilenceTimeout: time.Second}, func(t *testing.T, w *wall, a *account, p *Proxy) {
		long := start(func() error { return p.Call(context.Background(), "block", nil, "x") })
		<-a.entered
		for range 100 {
			w.stop(499 * time.Millisecond)
			if err := p.Call(context.Background(), "sum", nil, 1, 2); err != nil {
				t.Fatal(err)
			}
			time.Sleep(617 * time.Millisecond)
		}
		a.release <- struct{}{}
		if err := <-long; err != nil {
			t.Error(err)
		}
	})
}

// A server that stops for some seconds loses no call, and is not met with ever more connections.
func TestStoppedServer(t *testing.T) {
	behindWall(t, ProxyOptions{}, func(t *testing.T, w *wall, a *account, p *Proxy) {
		if err := p.Call(t.Context(), "sum", nil, 1, 2); err != nil {
			t.Fatal(err)
		}
		const calls = 200
		failed := make(chan error, calls)
		w.stop(8 * time.Second)
		for range calls {
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				failed <- p.Call(ctx, "sum", nil, 1, 2)
			}()
			time.Sleep(100 * time.Millisecond)
		}
		for range calls {
			if err := <-failed; err != nil {
				t.Error(err)
			}
		}
		if n := w.dials.Load(); n > 2 {
			t.Errorf("%d connections, want at most 2", n)
		}
		time.Sleep(time.Second)
		if n := len(p.open); n != 1 || p.mux.Load() == nil || p.silent.Load() != 0 {
			t.Errorf("afterwards there are %d connections, %d of them silent, want 1", n, p.silent.Load())
		}
	})
}

// Connections that are forgotten again and again are bounded.
func TestForgottenAgainAndAgain(t *testing.T) {
	behindWall(t, ProxyOptions{}, func(t *testing.T, w *wall, a *account, p *Proxy) {
		for range 300 {
			w.forget()
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				p.Call(ctx, "sum", nil, 1, 2)
			}()
			time.Sleep(100 * time.Millisecond)
			p.mu.Lock()
			if n := len(p.open); n > maxSilent+2 { // one in use, one that is being made
				t.Errorf("%d connections", n)
			}
			p.mu.Unlock()
		}
	})
}

// Methods that take long are no reason to leave a connection, nor to ask it all the time.
func TestKeepaliveToleratesSlowMethod(t *testing.T) {
	behindWall(t, ProxyOptions{}, func(t *testing.T, w *wall, a *account, p *Proxy) {
		done := start(func() error { return p.Call(context.Background(), "block", nil, "x") })
		<-a.entered
		m := p.mux.Load()
		heard := m.in.Heard.Load()
		time.Sleep(10 * time.Minute)
		if n := m.in.Heard.Load() - heard; n < 30 || n > 62 {
			t.Errorf("%d answers to PING in 10 minutes, want about 6 a minute", n)
		}
		a.release <- struct{}{}
		if err := <-done; err != nil || w.dials.Load() != 1 || p.mux.Load() != m {
			t.Errorf("got %v with %d connections, want 1", err, w.dials.Load())
		}
	})
}

// A stream whose connection is forgotten between two items goes on over another one.
func TestForgottenStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ln := newPipeListener()
		d, err := NewDaemon(ln, DaemonOptions{})
		if err != nil {
			t.Fatal(err)
		}
		uri, err := d.Register("s", numbers{}, expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		served := start(func() error { return d.Serve(t.Context()) })
		w := &wall{ln: ln}
		p := NewProxy(uri, ProxyOptions{Dial: w.dial})
		var s *Stream
		if err := p.Call(t.Context(), "count", &s); err != nil {
			t.Fatal(err)
		}
		for i := range 5 {
			if i == 2 {
				time.Sleep(time.Minute)
				w.forget()
			}
			var n int
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if err := s.Next(ctx, &n); err != nil || n != i {
				t.Errorf("item %d: got %d, %v", i, n, err)
			}
		}
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		p.Close()
		if err := errors.Join(d.Close(), <-served); err != nil {
			t.Error(err)
		}
	})
}

type numbers struct{}

func (numbers) Count() func(yield func(int) bool) {
	return func(yield func(int) bool) {
		for i := 0; yield(i); i++ {
		}
	}
}

// A server that reads nothing, as more oneway calls are in flight than it runs at once, is not
// taken for dead.
func TestKeepaliveToleratesCrowd(t *testing.T) {
	behindWall(t, ProxyOptions{SilenceTimeout: 3 * time.Second}, func(t *testing.T, w *wall, a *account, p *Proxy) {
		if err := p.Call(t.Context(), "sum", nil, 1, 2); err != nil {
			t.Fatal(err)
		}
		const calls = defaultMaxOneway + defaultMaxOneway/8 + maxOnewayConn + 50
		for range calls {
			if err := p.CallOneway(t.Context(), "block", "x"); err != nil {
				t.Fatal(err)
			}
		}
		done := start(func() error { return p.Call(t.Context(), "sum", nil, 1, 2) })
		entered := start(func() error {
			for range calls {
				<-a.entered
			}
			return nil
		})
		time.Sleep(10 * time.Minute)
		close(a.release)
		<-entered
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if n := w.dials.Load(); n > 2 {
			t.Errorf("%d connections, want at most 2", n)
		}
	})
}

// Calls that came after the server fell silent wait for a new connection.  They end together with
// those that were sent, and not one ConnectTimeout after the other.
func TestKeepaliveTimeoutEndsConnects(t *testing.T) {
	const silence = 300 * time.Millisecond
	behindWall(t, ProxyOptions{SilenceTimeout: silence, ConnectTimeout: time.Second}, func(t *testing.T, w *wall, _ *account, p *Proxy) {
		sum := func() error { return p.Call(t.Context(), "sum", nil, 1, 2) }
		if err := sum(); err != nil {
			t.Fatal(err)
		}
		w.forget()
		began, sent := time.Now(), start(sum)
		time.Sleep(silence/2 + time.Millisecond) // after the look that leaves the connection
		w.stop(time.Minute)
		defer time.Sleep(time.Minute)
		for _, late := range []<-chan error{start(sum), start(sum), start(sum)} {
			if err := <-late; !errors.Is(err, ErrSilent) || OutcomeOf(err) != CallNotExecuted {
				t.Errorf("a later call: got %v, want that it was not sent to a silent server", err)
			}
		}
		if err := <-sent; !errors.Is(err, ErrSilent) || time.Since(began) >= silence {
			t.Errorf("got %v after %v, want ErrSilent within %v", err, time.Since(began), silence)
		}
	})
}

// Calls that wait for the same connection share its ConnectTimeout.
func TestConnectTimeoutIsShared(t *testing.T) {
	behindWall(t, ProxyOptions{ConnectTimeout: time.Second}, func(t *testing.T, w *wall, _ *account, p *Proxy) {
		sum := func() error { return p.Call(t.Context(), "sum", nil, 1, 2) }
		w.stop(time.Minute)
		began := time.Now()
		for _, call := range []<-chan error{start(sum), start(sum), start(sum)} {
			if err := <-call; !errors.Is(err, python.TimeoutError) || time.Since(began) != time.Second {
				t.Errorf("got %v after %v, want a time-out after a second", err, time.Since(began))
			}
		}
		time.Sleep(time.Minute)
		if err := sum(); err != nil {
			t.Errorf("when the server goes on: %v", err)
		}
	})
}

// A caller with less timeout than the others does not end their wait.
func TestOwnConnectTimeoutIsNotShared(t *testing.T) {
	behindWall(t, ProxyOptions{}, func(t *testing.T, w *wall, _ *account, p *Proxy) {
		w.stop(time.Second)
		hasty := start(func() error { return p.Call(WithConnectTimeout(t.Context(), time.Millisecond), "sum", nil, 1, 2) })
		synctest.Wait()
		if err := p.Call(t.Context(), "sum", nil, 1, 2); err != nil {
			t.Errorf("the patient caller: %v", err)
		}
		if err := <-hasty; !errors.Is(err, python.TimeoutError) {
			t.Errorf("the hasty caller: got %v, want a time-out", err)
		}
	})
}

// What a silent server says at last may be its goodbye.  A proxy that took that connection back would
// retry all later calls on it, in a busy loop.
func TestEndedConnectionDoesNotRecover(t *testing.T) {
	behindWall(t, ProxyOptions{}, func(t *testing.T, _ *wall, a *account, p *Proxy) {
		warmUp(t, a, p)
		m := p.mux.Load()
		p.silent.Add(1) // as after a check that has heard it again
		m.retire()
		m.keepalive.recover()
		if p.mux.Load() == m {
			t.Fatal("the proxy uses the ended connection again")
		}
		if err := p.Ping(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
