package core

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// BenchmarkInvoke measures calls of generated code over one multiplexed connection on loopback,
// with both ends in this process.
func BenchmarkInvoke(b *testing.B) {
	add := func(b *testing.B, p *Proxy, calls int, oneway bool) {
		for range calls {
			call := NewInvocation("add")
			if oneway {
				call.Oneway()
			}
			call.Args.Int(1)
			call.Args.Int(2)
			if err := p.Invoke(context.Background(), call); err != nil || !oneway && call.Result.Int() != 3 {
				b.Errorf("wrong sum, or an error: %v", err)
				return
			}
			call.Free()
		}
	}
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprintf("%d callers", callers), func(b *testing.B) {
			p := serveTyped(b, ProxyOptions{})
			b.ReportAllocs()
			var all sync.WaitGroup
			for range callers {
				all.Go(func() { add(b, p, b.N/callers, false) })
			}
			all.Wait()
		})
	}
	b.Run("oneway", func(b *testing.B) {
		p := serveTyped(b, ProxyOptions{})
		b.ReportAllocs()
		add(b, p, b.N, true)
		add(b, p, 1, false) // its reply shows that the server has read the others
	})
}

// BenchmarkClient measures what the client's end spends on a call, without sockets.
func BenchmarkClient(b *testing.B) {
	newProxy := func(b *testing.B) *Proxy {
		conn := &answeringConn{ready: make(chan struct{}, 1)}
		p := NewProxy(python.URI{Protocol: python.ProtocolObject, Object: "typed", Host: "localhost", Port: 1}, ProxyOptions{
			Dial: func(context.Context, string, string) (net.Conn, error) { return conn, nil }})
		b.Cleanup(func() { p.Close() })
		if err := p.Ping(b.Context()); err != nil {
			b.Fatal(err)
		}
		b.ReportAllocs()
		return p
	}
	call := func(p *Proxy, oneway bool) error {
		call := NewInvocation("add")
		defer call.Free()
		if oneway {
			call.Oneway()
		}
		call.Args.Int(1 << 40)
		call.Args.Int(2)
		if err := p.Invoke(context.Background(), call); err != nil || oneway {
			return err
		}
		call.Result.Int()
		return call.Result.Err()
	}
	b.Run("oneway", func(b *testing.B) {
		p := newProxy(b)
		for b.Loop() {
			if err := call(p, true); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("64 callers", func(b *testing.B) {
		p := newProxy(b)
		var callers sync.WaitGroup
		for range 64 {
			callers.Go(func() {
				for range b.N / 64 {
					if err := call(p, false); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		callers.Wait()
	})
}

// answeringConn is a connection to a server that answers each call with 42 while it is written.
type answeringConn struct {
	net.Conn
	mu      sync.Mutex
	answers []byte
	pack    wire.Packer
	ready   chan struct{} // there are answers, or the connection is closed
	closed  bool
}

func (c *answeringConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for b := p; len(b) > 0; {
		m, rest, err := wire.ParseMessage(b, wire.MaxSendBytes)
		if err != nil {
			return 0, err
		}
		if err := c.answer(m); err != nil {
			return 0, err
		}
		b = rest
	}
	c.signal()
	return len(p), nil
}

func (c *answeringConn) signal() {
	select {
	case c.ready <- struct{}{}:
	default:
	}
}

func (c *answeringConn) answer(m wire.Message) (err error) {
	h := wire.Header{Type: wire.MsgResult, Serializer: m.Serializer, Seq: m.Seq}
	switch {
	case m.Type == wire.MsgPing:
		h.Type = wire.MsgPing
		c.answers, err = wire.AppendMessage(c.answers, h, nil, nil)
	case m.Type == wire.MsgConnect:
		h.Type = wire.MsgConnectOK
		var payload []byte
		payload, err = python.Msgpack{}.AppendValue(nil, map[string]any{"handshake": "hello",
			"meta": map[string]any{"methods": []any{"add"}, "oneway": []any{}, "attrs": []any{}}})
		if err == nil {
			c.answers, err = wire.AppendMessage(c.answers, h, Annotations{wire.AnnotationAbilities: wire.PackedAbilities}, payload)
		}
	case m.Flags&wire.FlagPacked != 0:
		for calls := m.Payload; len(calls) > 0 && err == nil; {
			var call wire.Message
			if _, calls, err = wire.CutCall(calls, &call); err == nil && call.Flags&wire.FlagOneway == 0 {
				b, start := c.pack.Begin(c.answers, wire.PackedResult)
				c.answers = append(b, 0, 0, 0, 0, 42)
				c.pack.Value(c.answers, call.Seq, start, len(c.answers)-1)
				c.pack.Seal(c.answers)
			}
		}
	}
	return err
}

func (c *answeringConn) Read(p []byte) (int, error) {
	for {
		c.mu.Lock()
		n := copy(p, c.answers)
		c.answers, c.pack = append(c.answers[:0], c.answers[n:]...), wire.Packer{}
		closed := c.closed
		c.mu.Unlock()
		if n > 0 {
			return n, nil
		}
		if closed {
			return 0, io.EOF
		}
		<-c.ready
	}
}

func (c *answeringConn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.signal()
	return nil
}

func (c *answeringConn) SetDeadline(time.Time) error      { return nil }
func (c *answeringConn) SetReadDeadline(time.Time) error  { return nil }
func (c *answeringConn) SetWriteDeadline(time.Time) error { return nil }
