package core

import (
	"context"
	"errors"
	"iter"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// stopper shuts its own daemon down, without the context of the call.
type stopper struct {
	d     *Daemon
	ended chan error // receives the result of Shutdown
}

func (s *stopper) shutdown() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	s.ended <- s.d.Shutdown(ctx)
}

func (s *stopper) Stop() string { s.shutdown(); return "stopped" }

func (s *stopper) StopLate() string { // on a goroutine that does not read from the connection any more
	time.Sleep(100 * time.Millisecond)
	return s.Stop()
}

func (s *stopper) Items() iter.Seq[string] {
	return func(yield func(string) bool) { yield(s.Stop()) }
}

func (s *stopper) Nothing() {}

func (s *stopper) Close() error { s.shutdown(); return nil }

// Whatever the daemon runs can shut it down: Shutdown does not wait for its caller, whose reply is
// sent, and Serve returns.
func TestShutdownFromInside(t *testing.T) {
	t.Parallel()
	call := func(method string) func(*testing.T, *Proxy) {
		return func(t *testing.T, p *Proxy) {
			began := time.Now()
			var got string
			err := p.Call(t.Context(), method, &got)
			if took := time.Since(began); err != nil || got != "stopped" || took >= defaultDrainTimeout {
				t.Errorf("%s: got %q, %v after %v", method, got, err, took)
			}
		}
	}
	nothing := func(t *testing.T, p *Proxy) {
		p.Call(t.Context(), "nothing", nil) // the daemon may go before it answers
	}
	for _, tc := range []struct {
		name string
		opts func(*DaemonOptions, *stopper)
		made bool // by a factory
		call func(*testing.T, *Proxy)
	}{
		{name: "method", call: call("stop")},
		{name: "long method", call: call("stop_late")},
		{name: "oneway", call: func(t *testing.T, p *Proxy) {
			if err := p.CallOneway(t.Context(), "stop"); err != nil {
				t.Error(err)
			}
		}},
		{name: "batch", call: func(t *testing.T, p *Proxy) {
			for got, err := range p.Batch().Call("stop").Do(t.Context()) {
				if got != "stopped" || err != nil {
					t.Errorf("batch: got %v, %v", got, err)
				}
			}
		}},
		{name: "iterator", call: func(t *testing.T, p *Proxy) {
			var s *Stream
			if err := p.Call(t.Context(), "items", &s); err != nil {
				t.Fatal(err)
			}
			var item string
			if err := s.Next(t.Context(), &item); err != nil || item != "stopped" {
				t.Errorf("item: got %q, %v", item, err)
			}
		}},
		{name: "closed session", made: true, call: func(t *testing.T, p *Proxy) { nothing(t, p); p.Close() }},
		{name: "ValidateHandshake", opts: func(o *DaemonOptions, s *stopper) {
			o.ValidateHandshake = func(context.Context, any) (any, error) { s.shutdown(); return nil, nil }
		}, call: nothing},
		{name: "ClientGone", opts: func(o *DaemonOptions, s *stopper) { o.ClientGone = func(ClientInfo) { s.shutdown() } },
			call: func(t *testing.T, p *Proxy) { nothing(t, p); p.Close() }},
		{name: "Housekeeping", opts: func(o *DaemonOptions, s *stopper) {
			var once sync.Once
			o.Housekeeping = func(context.Context) { once.Do(s.shutdown) }
		}, call: nothing},
	} {
		for _, plain := range []bool{false, true} {
			t.Run(tc.name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					s := &stopper{ended: make(chan error, 10)}
					var opts DaemonOptions
					if tc.opts != nil {
						tc.opts(&opts, s)
					}
					ln := newPipeListener()
					d, err := NewDaemon(ln, opts)
					if err != nil {
						t.Fatal(err)
					}
					s.d = d
					obj := any(s)
					if tc.made {
						obj = &expose.Factory{Like: s, New: func(context.Context) (any, error) { return s, nil }}
					}
					uri, err := d.Register("stopper", obj, expose.Options{Names: map[string]string{"Close": "-"}})
					if err != nil {
						t.Fatal(err)
					}
					served := start(func() error { return d.Serve(t.Context()) })
					p := NewProxy(uri, ProxyOptions{Dial: ln.dial, Plain: plain})
					defer p.Close()
					tc.call(t, p)
					if err := <-s.ended; err != nil {
						t.Errorf("shutdown: %v", err)
					}
					if err := <-served; err != nil {
						t.Errorf("serve: %v", err)
					}
				})
			})
		}
	}
}

// What does not end by itself is cut off at the deadline of that Shutdown, although its context was
// cancelled when the method returned.
func TestShutdownFromInsideCutsOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &stopper{ended: make(chan error, 1)}
		ln := newPipeListener()
		d, err := NewDaemon(ln, DaemonOptions{})
		if err != nil {
			t.Fatal(err)
		}
		s.d = d
		a := newAccount()
		_, err1 := d.Register("account", a, accountOptions())
		uri, err2 := d.Register("stopper", s, expose.Options{})
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		served := start(func() error { return d.Serve(t.Context()) })
		// With this timeout, no PING wakes the watchdog just at the deadline.
		busy := NewProxy(d.URI("account"), ProxyOptions{Dial: ln.dial, SilenceTimeout: 1400 * time.Millisecond})
		defer busy.Close()
		blocked := start(func() error { return busy.Call(t.Context(), "block", nil, "x") })
		<-a.entered
		p := NewProxy(uri, ProxyOptions{Dial: ln.dial})
		defer p.Close()
		began := time.Now()
		if err := p.Call(t.Context(), "stop", nil); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil || time.Since(began) != 5*time.Second {
			t.Errorf("serve: got %v after %v, want nil after 5s", err, time.Since(began))
		}
		if err := <-blocked; err == nil {
			t.Error("the call that was cut off succeeded")
		}
	})
}

// A method that shuts another daemon down waits for that one's calls.
func TestShutdownOfAnother(t *testing.T) {
	t.Parallel()
	first, err1 := Listen("127.0.0.1:0", DaemonOptions{})
	second, err2 := Listen("127.0.0.1:0", DaemonOptions{})
	third, err3 := Listen("127.0.0.1:0", DaemonOptions{})
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	for _, d := range []*Daemon{first, second, third} {
		defer d.Close()
	}
	first.runMarked(func() {
		second.runMarked(func() {
			if !first.workers.mark.isOnStack() || !second.workers.mark.isOnStack() || third.workers.mark.isOnStack() {
				t.Errorf("got %v, %v, %v, want true, true, false", first.workers.mark.isOnStack(), second.workers.mark.isOnStack(), third.workers.mark.isOnStack())
			}
		})
		if second.workers.mark.isOnStack() {
			t.Error("a function that has returned is still known")
		}
		done := make(chan bool)
		go func() { done <- first.workers.mark.isOnStack() }()
		if <-done {
			t.Error("a goroutine of its own counts as called by the method")
		}
	})
}

// A daemon that only has connections of ServeConn lets their calls finish, too.
func TestShutdownOfServedConn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, method := range []string{"block", "stop"} {
			d, err := NewDaemon(newPipeListener(), DaemonOptions{})
			if err != nil {
				t.Fatal(err)
			}
			a, s := newAccount(), &stopper{d: d, ended: make(chan error, 1)}
			_, err1 := d.Register("account", a, accountOptions())
			_, err2 := d.Register("stopper", s, expose.Options{})
			if err := errors.Join(err1, err2); err != nil {
				t.Fatal(err)
			}
			client, server := net.Pipe()
			served := start(func() error { return d.ServeConn(t.Context(), server) })
			var called <-chan error
			if method == "stop" {
				p := NewProxyOnConn(client, "stopper", ProxyOptions{})
				defer p.Close()
				called = start(func() error { return p.Call(t.Context(), "stop", nil) })
			} else {
				p := NewProxyOnConn(client, "account", ProxyOptions{})
				defer p.Close()
				called = start(func() error { return p.Call(t.Context(), "block", nil, "x") })
				<-a.entered
				go func() { s.shutdown() }()
				synctest.Wait()
				close(a.release)
			}
			if err := errors.Join(<-called, <-s.ended, <-served); err != nil {
				t.Errorf("%s: %v", method, err)
			}
			client.Close()
			server.Close()
		}
	})
}

// An object may unregister itself, also while it is made; it then serves that call, and is closed.
func TestUnregisterFromInside(t *testing.T) {
	t.Parallel()
	for _, mode := range []expose.InstanceMode{expose.InstanceSingle, expose.InstanceSession, expose.InstancePerCall} {
		d := serve(t, DaemonOptions{})
		closed := make(chan int64, 1)
		uri, err := d.Register("o", &expose.Factory{Like: (*counted)(nil), Mode: mode, New: func(context.Context) (any, error) {
			d.Unregister("o")
			return &counted{number: 7, closed: closed}, nil
		}}, expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		p := proxyFor(t, uri, ProxyOptions{})
		var n int
		if err := p.Call(t.Context(), "number", &n); err != nil || n != 7 {
			t.Errorf("mode %d: got %d, %v", mode, n, err)
		}
		if err := p.Call(t.Context(), "number", &n); !errors.Is(err, python.DaemonError) {
			t.Errorf("mode %d: after it was unregistered: got %v", mode, err)
		}
		p.Close()
		if got := within(t, closed); got != 7 {
			t.Errorf("mode %d: closed %d", mode, got)
		}
	}
}
