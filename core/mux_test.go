package core

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/tier"
)

// Many callers share one connection, and each gets its own answers: of methods that the reading
// goroutine runs, and of those with one of their own.
func TestMuxManyCallers(t *testing.T) {
	t.Parallel()
	for _, slow := range []bool{false, true} {
		t.Run(fmt.Sprint("slow ", slow), func(t *testing.T) {
			t.Parallel()
			d := serve(t, DaemonOptions{})
			uri, err := d.Register("typed", typedServant(), expose.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if slow {
				defer keepSlow(d.object("typed").methods["add"].speed)()
			}
			p := NewProxy(uri, ProxyOptions{})
			defer p.Close()
			manyCallers(t, p, tier.Samples(2000))
		})
	}
}

// keepSlow makes a method count as one that takes long, until stop is called.
func keepSlow(pace *methodSpeed) (stop func()) {
	pace.tookLong()
	ended, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(100 * time.Microsecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				pace.tookLong()
			case <-ended:
				return
			}
		}
	}()
	return func() { close(ended); <-done }
}

func manyCallers(t *testing.T, p *Proxy, calls int) {
	var wg sync.WaitGroup
	for caller := range 64 {
		wg.Go(func() {
			for i := range calls {
				call := NewInvocation("add")
				call.Args.Int(caller * 1000)
				call.Args.Int(i * 100)
				if err := p.Invoke(context.Background(), call); err != nil {
					t.Errorf("caller %d, call %d: %v", caller, i, err)
					return
				}
				if sum := call.Result.Int(); sum != caller*1000+i*100 {
					t.Errorf("caller %d, call %d: got %d", caller, i, sum)
				}
				call.Free()
			}
		})
	}
	wg.Wait()
}

// add makes a call of the typed servant.
func add(ctx context.Context, p *Proxy, a, b int) (int, error) {
	call := NewInvocation("add")
	defer call.Free()
	call.Args.Int(a)
	call.Args.Int(b)
	if err := p.Invoke(ctx, call); err != nil {
		return 0, err
	}
	sum := call.Result.Int()
	return sum, call.Result.Err()
}

// A method that takes long holds up neither the calls after it nor their answers, although the
// goroutine that reads requests runs it.
func TestMuxLongCall(t *testing.T) {
	t.Parallel()
	a, d, p := serveAccount(t, DaemonOptions{}, ProxyOptions{})
	pace := d.object("account").methods["block"].speed
	for round := range 3 {
		if got := pace.isShort(); got != (round == 0) {
			t.Errorf("round %d: the method counts as short: %t", round, got)
		}
		blocked := make(chan error, 1)
		go func() {
			var name string
			err := p.Call(context.Background(), "block", &name, "one")
			if err == nil && name != "one" {
				err = fmt.Errorf("got %q", name)
			}
			blocked <- err
		}()
		within(t, a.entered)
		for i := range 10 {
			var n int
			if err := p.Call(t.Context(), "echo", &n, i); err != nil || n != i {
				t.Fatalf("while another call runs: got %d, %v, want %d", n, err, i)
			}
		}
		a.release <- struct{}{}
		if err := within(t, blocked); err != nil {
			t.Errorf("the call that took long: %v", err)
		}
	}
	// On a busy machine the watch may take the server for silent, and look for another connection
	// once.
	p.pool.mu.Lock()
	defer p.pool.mu.Unlock()
	if n := len(p.open); n == 0 || n > 2 {
		t.Errorf("%d connections, want 1", n)
	}
}

// The end of one call's context ends that call alone.
func TestMuxContextEnds(t *testing.T) {
	t.Parallel()
	for _, others := range []bool{false, true} { // whether another goroutine reads
		t.Run(fmt.Sprint("others ", others), func(t *testing.T) {
			t.Parallel()
			a, _, p := serveAccount(t, DaemonOptions{}, ProxyOptions{})
			connectWithoutKeepalive(t, p)
			defer close(a.release)
			if others {
				go p.Call(context.Background(), "block", nil, "other")
				within(t, a.entered)
			}
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- p.Call(ctx, "block", nil, "mine") }()
			within(t, a.entered)
			cancel()
			err := within(t, ended)
			if e, ok := errors.AsType[*TransportError](err); !ok || !e.Written || !errors.Is(err, context.Canceled) || OutcomeOf(err) != CallUnknown {
				t.Errorf("got %v, want that it was written, and canceled", err)
			}
			m := p.mux.Load()
			for i := range 10 {
				var n int
				if err := p.Call(t.Context(), "echo", &n, i); err != nil || n != i {
					t.Errorf("a call afterwards: got %d, %v, want %d", n, err, i)
				}
			}
			if m == nil || p.mux.Load() != m {
				t.Error("the connection was given up")
			}
			if err := p.Call(ctx, "echo", nil, 1); !errors.Is(err, context.Canceled) || OutcomeOf(err) != CallNotExecuted {
				t.Errorf("a call with a context that has ended: got %v", err)
			}
		})
	}
}

// A lazy deadline ends a call that waits while another goroutine reads, and the timer of its slot
// does not end a later call.
func TestMuxLazyDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, s := &muxConn{c: new(clientConn)}, &slot{done: make(chan struct{}, 1)}
		for _, answered := range []bool{true, true, false} {
			ctx, cancel := deadline.After(t.Context(), time.Second)
			s.state.Store(slotWaiting)
			if answered {
				time.AfterFunc(time.Second-1, func() { s.done <- struct{}{} })
			}
			if err := s.follow(ctx, m); answered && err != nil || !answered && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("answered in time: %t, got %v", answered, err)
			}
			cancel()
		}
	})
}

// welcomeMux is welcome by a server that takes many calls at once.
func (c *rawClient) welcomeMux() bool { return c.welcomeWith(wire.MuxAbilities) }

func (c *rawClient) welcomeWith(abilities []byte) bool {
	m, err := c.ReadMessage()
	if err != nil || m.Type != wire.MsgConnect || !m.HasAbility(wire.AbilityMux) {
		return false
	}
	meta := map[string]any{"methods": python.Set{"m", "ow"}, "oneway": python.Set{"ow"}, "attrs": python.Set{"a"}}
	c.send(wire.Header{Type: wire.MsgConnectOK, Serializer: m.Serializer, Seq: m.Seq}, Annotations{wire.AnnotationAbilities: abilities, wire.AnnotationContracts: nil},
		c.value(m.Serializer, map[string]any{"handshake": "hello", "meta": meta}))
	return true
}

// connectWithoutKeepalive is for tests on a real clock that expect p to keep its connection.  The
// keepalive would replace it if a busy machine delayed the server for half a second.
func connectWithoutKeepalive(t *testing.T, p *Proxy) {
	t.Helper()
	if err := p.Bind(t.Context()); err != nil {
		t.Fatal(err)
	}
	m := p.mux.Load()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keepalive.every = time.Hour
}

// What a server may send that it must not is an error of the call that it answers, and ends the
// connection if it is not known where the next message begins, or whom a message is for.
func TestMuxBadReplies(t *testing.T) {
	t.Parallel()
	result := wire.Header{Type: wire.MsgResult, Serializer: msgpackID}
	tests := []struct {
		name   string
		answer func(c *rawClient, m wire.Message)
		want   string
		kept   bool // the connection goes on
	}{
		{"reply to no call", func(c *rawClient, m wire.Message) {
			c.send(wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: 77}, nil, []byte{0xc0})
		}, "reply 77 to no call", false},
		{"rubbish", func(c *rawClient, _ wire.Message) { c.sendBytes(bytes.Repeat([]byte("x"), 100)) }, "invalid data", false},
		{"another type", func(c *rawClient, m wire.Message) {
			c.send(wire.Header{Type: wire.MsgConnectOK, Serializer: msgpackID, Seq: m.Seq}, nil, []byte{0xc0})
		}, "invalid msg type 2", false},
		{"another serializer", func(c *rawClient, m wire.Message) {
			c.send(wire.Header{Type: wire.MsgResult, Serializer: 1, Seq: m.Seq}, nil, []byte("1"))
		}, "invalid serializer in response: 1", true},
		{"no value", func(c *rawClient, m wire.Message) { h := result; h.Seq = m.Seq; c.send(h, nil, []byte{0xc1}) }, "unknown code", true},
		{"two values", func(c *rawClient, m wire.Message) { h := result; h.Seq = m.Seq; c.send(h, nil, []byte{1, 2}) }, "bytes after the value", true},
		{"exception that is none", func(c *rawClient, m wire.Message) {
			c.send(wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: m.Seq, Flags: wire.FlagException}, nil, []byte{1})
		}, "exception is int", true},
		{"stream without id", func(c *rawClient, m wire.Message) {
			c.send(wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: m.Seq, Flags: wire.FlagItemStream}, nil, []byte{0xc0})
		}, "not configured to allow streaming", true},
		{"too large", func(c *rawClient, m wire.Message) { h := result; h.Seq = m.Seq; c.send(h, nil, make([]byte, 300_000)) }, "message too large (300000, max=250000)", true},
		{"too large when inflated", func(c *rawClient, m wire.Message) {
			c.send(wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: m.Seq, Flags: wire.FlagCompressed}, nil, compress(t, make([]byte, 300_000)))
		}, "message too large (inflated, max=250000)", true},
		{"larger than anything that is sent", func(c *rawClient, m wire.Message) {
			c.sendBytes([]byte("PYRO\x01\xf6\x05\x04\x00\x00\x00\x00\x40\x00\x00\x01" + strings.Repeat("\x00", 22) + "\x4d\xc5"))
		}, "message too large (1073741825, max=250000)", false},
		{"end", func(*rawClient, wire.Message) {}, "EOF", false},
		{"end in the midst", func(c *rawClient, _ wire.Message) { c.sendBytes([]byte("PYRO")) }, "unexpected EOF", false},
		{"end in the midst of a large one", func(c *rawClient, m wire.Message) {
			b, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: m.Seq}, nil, make([]byte, 250_000))
			if err == nil {
				c.sendBytes(b[:200_000])
			}
		}, "unexpected EOF", false},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			uri := fakeServer(t, func(c *rawClient) {
				if !c.welcomeMux() {
					return
				}
				m, err := c.ReadMessage()
				if err == nil {
					tc.answer(c, m)
				}
				for err = nil; tc.kept && err == nil; {
					_, err = c.ReadMessage()
				}
			})
			p := NewProxy(uri, ProxyOptions{MaxMessageBytes: 250_000})
			defer p.Close()
			connectWithoutKeepalive(t, p)
			err := p.Call(t.Context(), "m", nil)
			outcome := eitherOr(tc.kept, CallException, CallUnknown) // the method ran if its answer can be told from others
			if err == nil || !strings.Contains(err.Error(), tc.want) || OutcomeOf(err) != outcome {
				t.Errorf("got %v, %v, want %q and %v", err, OutcomeOf(err), tc.want, outcome)
			}
			if kept := p.mux.Load() != nil; kept != tc.kept {
				t.Errorf("the connection is still in use: %t, want %t", kept, tc.kept)
			}
		})
	}
}

// An answer that cannot be read says that the method ran, and other callers on the connection do
// not notice.
func TestMuxUnreadableReplies(t *testing.T) {
	t.Parallel()
	const limit = 1000
	for _, tt := range []struct {
		name    string
		header  wire.Header
		payload []byte
		want    string
	}{
		{"another serializer", wire.Header{Serializer: 1}, []byte("1"), "invalid serializer in response: 1"},
		{"no value", wire.Header{}, []byte{0xc1}, "unknown code"},
		{"no number", wire.Header{}, []byte("\xc7\x031x.5"), "x.5"},
		{"two values", wire.Header{}, []byte{1, 2}, "bytes after the value"},
		{"nested too deeply", wire.Header{}, bytes.Repeat([]byte{0x91}, 300), "nested deeper"},
		{"not compressed", wire.Header{Flags: wire.FlagCompressed}, []byte("x"), "unexpected EOF"},
		{"exception that is none", wire.Header{Flags: wire.FlagException}, []byte{1}, "exception is int"},
		{"exception with no number", wire.Header{Flags: wire.FlagException}, []byte("\xc7\x031x.5"), "x.5"},
		{"stream without id", wire.Header{Flags: wire.FlagItemStream}, []byte{0xc0}, "not configured to allow streaming"},
		{"too large", wire.Header{}, make([]byte, limit+1), "message too large (1001, max=1000)"},
		{"much too large", wire.Header{}, make([]byte, 500_000), "message too large (500000, max=1000)"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			var connections atomic.Int32
			uri := fakeServer(t, func(c *rawClient) {
				connections.Add(1)
				if !c.welcomeMux() {
					return
				}
				other, err := c.ReadMessage()
				if err != nil {
					return
				}
				waiting := other.Seq // the message is valid until the next one
				m, err := c.ReadMessage()
				if err != nil {
					return
				}
				h := tt.header
				h.Type, h.Serializer, h.Seq = wire.MsgResult, cmp.Or(h.Serializer, msgpackID), m.Seq
				c.send(h, nil, tt.payload)
				c.send(wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: waiting}, nil, []byte{7})
				if m, err = c.ReadMessage(); err == nil {
					c.send(wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: m.Seq}, nil, []byte{8})
				}
			})
			p := proxyFor(t, uri, ProxyOptions{MaxMessageBytes: limit})
			connectWithoutKeepalive(t, p)
			if _, err := p.Metadata(t.Context()); err != nil {
				t.Fatal(err)
			}
			m := p.mux.Load()
			var other int
			ended := make(chan error, 1)
			go func() { ended <- p.Call(t.Context(), "m", &other) }()
			for m.inflight.Load() == 0 {
				runtime.Gosched()
			}
			var out any
			err := p.Call(t.Context(), "m", &out)
			if e, ok := err.(*LocalError); !ok || !e.Executed || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v (%T), want a LocalError, executed, with %q", err, err, tt.want)
			}
			if err := <-ended; err != nil || other != 7 {
				t.Errorf("the call that waited: got %d, %v, want 7", other, err)
			}
			if err := p.Call(t.Context(), "m", &other); err != nil || other != 8 || connections.Load() != 1 {
				t.Errorf("the next call: got %d, %v on one of %d connections, want 8 on the only one", other, err, connections.Load())
			}
		})
	}
}

// heldConn is a connection whose third Write returns long after the bytes are gone.
type heldConn struct {
	net.Conn
	writes atomic.Int32
	hold   chan struct{}
}

func (c *heldConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if c.writes.Add(1) == 3 {
		<-c.hold
	}
	return n, err
}

// A call whose bytes are on their way when the connection ends may have run, though the write of
// them has not returned: it is not made again.
func TestMuxLostWhileWriting(t *testing.T) {
	t.Parallel()
	var conns atomic.Int32
	uri := fakeServer(t, func(c *rawClient) {
		conns.Add(1)
		if !c.welcomeMux() {
			return
		}
		for range 2 {
			if _, err := c.ReadMessage(); err != nil {
				return
			}
		}
	})
	hold := make(chan struct{})
	p := NewProxy(uri, ProxyOptions{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := new(net.Dialer).DialContext(ctx, network, address)
		return &heldConn{Conn: nc, hold: hold}, err
	}})
	defer p.Close()
	if err := p.Bind(t.Context()); err != nil {
		t.Fatal(err)
	}
	reads, writes := make(chan error), make(chan error)
	go func() { reads <- p.Call(context.Background(), "m", nil) }()
	for p.mux.Load().inflight.Load() == 0 || !p.mux.Load().leading.Load() {
		runtime.Gosched()
	}
	go func() { writes <- p.Call(context.Background(), "m", nil) }()
	if err := within(t, reads); OutcomeOf(err) != CallUnknown {
		t.Errorf("the call that was sent: got %v, want that the outcome is not known", err)
	}
	close(hold)
	if err := within(t, writes); OutcomeOf(err) != CallUnknown {
		t.Errorf("the call that was being sent: got %v, want that the outcome is not known", err)
	}
	if n := conns.Load(); n != 1 {
		t.Errorf("%d connections, want 1: the second is for a call that is made again", n)
	}
}

// Calls that wait when the connection ends are unknown; the next one goes to a new connection.
func TestMuxConnectionLost(t *testing.T) {
	t.Parallel()
	var conns atomic.Int32
	uri := fakeServer(t, func(c *rawClient) {
		first := conns.Add(1) == 1
		if !c.welcomeMux() {
			return
		}
		for range 8 {
			m, err := c.ReadMessage()
			if err != nil {
				return
			}
			if !first {
				c.send(wire.Header{Type: wire.MsgResult, Serializer: msgpackID, Seq: m.Seq}, nil, []byte{7})
			}
		}
	})
	p := NewProxy(uri, ProxyOptions{})
	defer p.Close()
	if _, err := p.Metadata(t.Context()); err != nil {
		t.Fatal(err)
	}
	errs := make(chan error)
	for range 8 {
		go func() { errs <- p.Call(context.Background(), "m", nil) }()
	}
	for range 8 {
		if err := within(t, errs); OutcomeOf(err) != CallUnknown || !errors.Is(err, io.EOF) {
			t.Errorf("got %v, want that the outcome is not known", err)
		}
	}
	var n int
	if err := p.Call(t.Context(), "m", &n); err != nil || n != 7 {
		t.Errorf("afterwards: got %d, %v, want 7", n, err)
	}
}

// A server that went between two calls is noticed before anything is sent.
func TestMuxServerRestarted(t *testing.T) {
	t.Parallel()
	first := serve(t, DaemonOptions{})
	uri, err := first.Register("typed", typedServant(), expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p := NewProxy(uri, ProxyOptions{})
	defer p.Close()
	if sum, err := add(t.Context(), p, 1, 2); err != nil || sum != 3 {
		t.Fatalf("got %d, %v", sum, err)
	}
	address := first.Addr().String()
	if err := first.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	second, err := NewDaemon(ln, DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	run(t, second)
	if _, err := second.Register("typed", typedServant(), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	if sum, err := add(t.Context(), p, 3, 4); err != nil || sum != 7 {
		t.Errorf("after the restart: got %d, %v, want 7", sum, err)
	}
}

// Close ends the calls in flight.
func TestMuxClose(t *testing.T) {
	t.Parallel()
	a, _, p := serveAccount(t, DaemonOptions{}, ProxyOptions{})
	defer close(a.release)
	errs := make(chan error)
	for i := range 4 {
		go func() { errs <- p.Call(context.Background(), "block", nil, fmt.Sprint(i)) }()
	}
	for range 4 {
		within(t, a.entered)
	}
	p.Close()
	for range 4 {
		if err := within(t, errs); !errors.Is(err, ErrClosed) {
			t.Errorf("got %v, want %v", err, ErrClosed)
		}
	}
	if err := p.Call(t.Context(), "echo", nil, 1); !errors.Is(err, ErrClosed) {
		t.Errorf("a call afterwards: got %v, want %v", err, ErrClosed)
	}
}

// What was sent without waiting arrives, also if the proxy is closed at once.
func TestMuxOneway(t *testing.T) {
	t.Parallel()
	const messages = 5000
	var sum atomic.Int64
	done := make(chan struct{})
	d := serve(t, DaemonOptions{})
	uri, err := d.Register("sink", &expose.Servant{Class: "Sink", Methods: []expose.Method{
		{Name: "put", Params: []expose.Param{{Name: "n"}}, Oneway: true, Direct: func(_ context.Context, args *expose.Decoder, _ *expose.Encoder) error {
			if sum.Add(args.Int64()) == messages*(messages+1)/2 {
				close(done)
			}
			return args.Err()
		}},
	}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p := NewProxy(uri, ProxyOptions{})
	for n := range messages {
		call := NewInvocation("put")
		call.Args.Int(n + 1)
		if err := p.Invoke(t.Context(), call); err != nil {
			t.Fatal(err)
		}
		call.Free()
	}
	p.Close()
	within(t, done)
}

// Messages of all sizes on one connection, at once.
func TestMuxSizes(t *testing.T) {
	t.Parallel()
	_, _, p := serveAccount(t, DaemonOptions{}, ProxyOptions{})
	var wg sync.WaitGroup
	for caller := range 8 {
		wg.Go(func() {
			for i := range max(tier.Samples(30), 8) {
				want := bytes.Repeat([]byte{byte(caller + i)}, (caller*7919+i*104729)%400_000)
				var got []byte
				if err := p.Call(context.Background(), "echo", &got, want); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%d bytes: got %d, %v", len(want), len(got), err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// More calls than a connection takes go over others.
func TestMuxFull(t *testing.T) {
	t.Parallel()
	a, _, p := serveAccount(t, DaemonOptions{}, ProxyOptions{})
	if _, err := p.Metadata(t.Context()); err != nil {
		t.Fatal(err)
	}
	m := p.mux.Load()
	m.mu.Lock()
	full := make([]*slot, maxSlots+pingSlots)
	for i := range full {
		full[i] = &slot{seq: uint16(i), done: make(chan struct{}, 1)}
	}
	m.slots.Store(&full)
	m.mu.Unlock()
	var n int
	if err := p.Call(t.Context(), "echo", &n, 5); err != nil || n != 5 {
		t.Errorf("got %d, %v, want 5", n, err)
	}
	if len(p.open) != 2 {
		t.Errorf("%d connections, want 2", len(p.open))
	}
	_ = a
}

// The caller's time travels with the call.
func TestDeadlineTravels(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, d, _ := serveInMemory(t, DaemonOptions{})
		type seen struct {
			deadline time.Time
			ok       bool
		}
		got := make(chan seen, 1)
		uri, err := d.Register("clock", &expose.Servant{Class: "Clock", Methods: []expose.Method{
			{Name: "deadline", Func: func(ctx context.Context, _ []any) (any, error) {
				deadline, ok := ctx.Deadline()
				got <- seen{deadline, ok}
				return nil, ctx.Err()
			}},
			{Name: "wait", Func: func(ctx context.Context, _ []any) (any, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			}},
		}}, expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		p := proxyInMemory(t, d, uri, ProxyOptions{})
		defer p.Close()
		if err := p.Call(t.Context(), "deadline", nil); err != nil {
			t.Fatal(err)
		}
		if s := within(t, got); s.ok {
			t.Errorf("without a deadline the method has %v", s.deadline)
		}
		want := time.Now().Add(time.Hour)
		ctx, cancel := context.WithDeadline(t.Context(), want)
		defer cancel()
		if err := p.Call(ctx, "deadline", nil); err != nil {
			t.Fatal(err)
		}
		if s := within(t, got); !s.ok || s.deadline.Before(want.Add(-time.Minute)) || s.deadline.After(want.Add(time.Minute)) {
			t.Errorf("the method has %v, %t, want about %v", s.deadline, s.ok, want)
		}
		// A method that waits for its context ends with the caller's time, which is the same to the
		// caller as no answer.
		ctx, cancel = context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		if err := p.Call(ctx, "wait", nil); !errors.Is(err, context.DeadlineExceeded) || OutcomeOf(err) != CallUnknown {
			t.Errorf("got %v, want deadline exceeded, outcome unknown", err)
		}
	})
}

// What comes too late is not run.
func TestLateCallIsNotRun(t *testing.T) {
	t.Parallel()
	call := servedCall{Context: t.Context(), deadline: time.Now().Add(-time.Millisecond)}
	if err := call.late(); err != errLate {
		t.Errorf("got %v, want %v", err, errLate)
	}
	call.deadline = time.Now().Add(time.Hour)
	if err := call.late(); err != nil {
		t.Errorf("in time: got %v", err)
	}
}

// A call of a serial object may come in time, and have its turn too late.
func TestLateCallOfSerialObject(t *testing.T) {
	t.Parallel()
	o := object{serial: new(serialLock)}
	call := servedCall{Context: t.Context(), deadline: time.Now().Add(-time.Millisecond)}
	if err := o.enter(&call, nil); err != errLate {
		t.Errorf("got %v, want %v", err, errLate)
	}
	call.deadline = time.Now().Add(time.Hour)
	if err := o.enter(&call, nil); err != nil { // does not hang
		t.Errorf("in time: got %v", err)
	}
	o.leave(nil)
}

// Many calls at once are for those who agree on it.
func TestMuxIsAgreedOn(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	uri, err := d.Register("typed", typedServant(), expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name string
		opts ProxyOptions
		want bool
	}{
		{"default", ProxyOptions{}, true},
		{"msgpack", ProxyOptions{Serializer: "msgpack"}, true},
		{"plain", ProxyOptions{Plain: true}, false},
		{"serpent", ProxyOptions{Serializer: "serpent"}, false},
	} {
		p := NewProxy(uri, tc.opts)
		if sum, err := add(t.Context(), p, 1, 2); err != nil || sum != 3 {
			t.Errorf("%s: got %d, %v", tc.name, sum, err)
		}
		if got := p.mux.Load() != nil; got != tc.want {
			t.Errorf("%s: many calls at once: got %t, want %t", tc.name, got, tc.want)
		}
		p.Close()
	}
}

// Where others call, or could, polling for the next requests leaves them room.
func TestPollsAfter(t *testing.T) {
	t.Parallel()
	d := &Daemon{conns: make(map[*serverConn]struct{})}
	s := &muxServer{conn: &serverConn{daemon: d}}
	polls := func(replies int) (n int) {
		for range 130 {
			if s.pollsAfter(replies) {
				n++
			}
		}
		return n
	}
	for _, c := range []struct {
		name          string
		busy          bool
		alone         bool
		beside        int32
		single, burst int
	}{
		{"few calls so far", false, false, 0, 0, 0},
		{"others call", true, false, 0, 130, 0},
		{"others are idle", true, true, 0, 130, 128},
		{"calls run beside", true, true, 1, 130, 0},
	} {
		s.next = wire.PollNext{Busy: c.busy, Alone: c.alone}
		s.async.Store(c.beside)
		if single, burst := polls(1), polls(20); single != c.single || burst != c.burst {
			t.Errorf("%s: polls %d times of 130 after one reply, %d after many, want %d, %d", c.name, single, burst, c.single, c.burst)
		}
	}
	other := &serverConn{daemon: d}
	if s.conn.isAlone() || !s.conn.isAlone() {
		t.Error("the only connection is not alone when it has called twice")
	}
	if other.isAlone() || s.conn.isAlone() {
		t.Error("one of two connections is alone")
	}
}

// Requests that wait for their methods together take no more memory than one may.
func TestBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var b wire.Budget
		b.Take(70, 100)
		b.Take(30, 100)
		var large atomic.Bool
		go func() { b.Take(200, 100); large.Store(true) }() // alone it may
		synctest.Wait()
		b.Give(30)
		synctest.Wait()
		if large.Load() {
			t.Error("200 of 100 bytes were taken beside 70")
		}
		b.Give(70)
		synctest.Wait()
		if !large.Load() {
			t.Error("200 of 100 bytes were not taken although nothing else was")
		}
	})
}
