package core

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// Callers that are woken in waves get their own replies, also when the socket takes only a part of
// their next requests, and when some of them give up at the moment at which their reply comes.
func TestWaves(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	echo := func(_ context.Context, args *expose.Decoder, result *expose.Encoder) error {
		text := args.String()
		result.String(text[:4] + text[len(text)-4:])
		return args.Err()
	}
	uri, err := d.Register("ends", &expose.Servant{Class: "Ends", Methods: []expose.Method{
		{Name: "ends", Params: []expose.Param{{Name: "text"}}, Direct: echo},
	}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p := NewProxy(uri, ProxyOptions{SilenceTimeout: time.Minute})
	defer p.Close()
	var callers sync.WaitGroup
	for caller := range 90 {
		callers.Go(func() {
			for n := range tier.Samples(150) {
				want := strings.Repeat(string([]byte{byte('!' + caller), byte('a' + n%26)}), 4)
				timeout := time.Minute
				if caller%9 == 0 {
					timeout = time.Duration(n) * 20 * time.Microsecond
				}
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				var got string
				err := p.Call(ctx, "ends", &got, strings.Repeat(want, 1+n%2*1000)) // a wave has up to 360 KB
				if cancel(); err == nil && got != want || err != nil && timeout == time.Minute {
					t.Errorf("caller %d, call %d: got %q, %v, want %q", caller, n, got, err, want)
					return
				}
			}
		})
	}
	callers.Wait()
}

// gatedConn is a connection whose writes wait while a gate is shut.
type gatedConn struct {
	recordingConn
	gate chan struct{} // has a token while it is shut
}

func (c *gatedConn) Write(p []byte) (int, error) {
	c.gate <- struct{}{}
	defer func() { <-c.gate }()
	return c.recordingConn.Write(p)
}

// Oneway calls that queue up during a write are written when it ends, whatever follows them.
func TestOnewayCallsBehindWrite(t *testing.T) {
	t.Parallel()
	for name, follow := range map[string]func(*Proxy) error{
		"nothing": func(*Proxy) error { return nil },
		"a call":  func(p *Proxy) error { return p.Call(context.Background(), "add", nil, 1, 2) },
		"Close":   (*Proxy).Close,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				conn := &gatedConn{gate: make(chan struct{}, 1)}
				conn.ready = make(chan struct{}, 1)
				p := NewProxy(python.URI{Protocol: python.ProtocolObject, Object: "typed", Host: "localhost", Port: 1}, ProxyOptions{
					Dial: func(context.Context, string, string) (net.Conn, error) { return conn, nil }})
				defer p.Close()
				post := func(calls int) {
					for range calls {
						if err := p.CallOneway(context.Background(), "add", 1, 2); err != nil {
							t.Fatal(err)
						}
					}
					synctest.Wait()
				}
				written := func(when string, want int) {
					synctest.Wait()
					conn.gate <- struct{}{}
					defer func() { <-conn.gate }()
					if len(conn.noted) != want {
						t.Errorf("%s: %d calls were written, want %d", when, len(conn.noted), want)
					}
				}
				post(1)
				written("a single call", 1)
				conn.gate <- struct{}{}
				post(1)
				post(32)
				<-conn.gate
				written("behind a write", 34)
				post(1)
				if err := follow(p); err != nil {
					t.Fatal(err)
				}
				written("in the end", 35)
			})
		})
	}
}

// A keepalive that comes while no call waits leaves the connection in use.  Servers send them to
// clients whose oneway calls they hold back, and those calls would be lost with the connection.
func TestKeepaliveWhileIdle(t *testing.T) {
	t.Parallel()
	_, d, uri := serveTill(t, DaemonOptions{})
	p := NewProxy(uri, ProxyOptions{})
	defer p.Close()
	if err := p.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	m := p.mux.Load()
	d.mu.Lock()
	for c := range d.conns {
		if err := (*c.sendNotice.Load())(keepalivePing); err != nil {
			t.Error(err)
		}
	}
	d.mu.Unlock()
	if err := errors.Join(p.CallOneway(t.Context(), "pay"), m.stillOpen()); err != nil {
		t.Errorf("got %v, want the connection to go on", err)
	}
}
