package core

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// A request that is too large fails at once with the sizes, is not run, and no other call on the
// connection notices: whether the client knows the server's limit, or only the server finds it out.
func TestTooLargeRequest(t *testing.T) {
	t.Parallel()
	const limit = 100_000
	large, text := bytes.Repeat([]byte("x"), 2*limit), strings.Repeat("y", 2*limit)
	for _, tc := range []struct {
		name    string
		opts    ProxyOptions
		unaware bool // the client does not know the limit, as an older one
		call    func(ctx context.Context, p *Proxy) error
	}{
		{name: "bytes"},
		{name: "bytes, client unaware", unaware: true},
		{name: "text", call: func(ctx context.Context, p *Proxy) error { return p.Call(ctx, "echo", nil, text) }},
		{name: "compressed", opts: ProxyOptions{Compress: true}},
		{name: "compressed, client unaware", opts: ProxyOptions{Compress: true}, unaware: true},
		{name: "plain", opts: ProxyOptions{Plain: true}},
		{name: "plain, client unaware", opts: ProxyOptions{Plain: true}, unaware: true},
		{name: "plain, compressed, client unaware", opts: ProxyOptions{Plain: true, Compress: true}, unaware: true},
		{name: "protocol 48", opts: ProxyOptions{Protocol: wire.Version48, Serializer: "serpent"}, unaware: true},
		{name: "annotation", call: func(ctx context.Context, p *Proxy) error {
			return p.Call(WithAnnotations(ctx, Annotations{"LONG": large}), "echo", nil, 1)
		}},
		{name: "annotation, client unaware", unaware: true, call: func(ctx context.Context, p *Proxy) error {
			return p.Call(WithAnnotations(ctx, Annotations{"LONG": large}), "echo", nil, 1)
		}},
		{name: "attribute", call: func(ctx context.Context, p *Proxy) error { return p.SetAttr(ctx, "owner", text) }},
		{name: "batch", unaware: true, call: func(ctx context.Context, p *Proxy) error {
			for _, err := range p.Batch().Call("echo", text).Do(ctx) {
				return err
			}
			return nil
		}},
		{name: "blob", call: func(ctx context.Context, p *Proxy) error { return p.Call(ctx, "echo", nil, NewBlob("x", text)) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			a, d, p := serveAccount(t, DaemonOptions{MaxMessageBytes: limit}, tc.opts)
			other := start(func() error { return p.Call(context.Background(), "block", nil, "x") })
			within(t, a.entered)
			if m := p.mux.Load(); tc.unaware && m != nil {
				m.c.peerLimit = wire.MaxSendBytes
			}
			call := tc.call
			if call == nil {
				call = func(ctx context.Context, p *Proxy) error { return p.Call(ctx, "echo", nil, large) }
			}
			if tc.unaware && p.mux.Load() == nil {
				p.forgetLimit(t)
			}
			err := within(t, start(func() error { return call(t.Context(), p) }))
			if !errors.Is(err, python.MessageTooLargeError) || !strings.Contains(err.Error(), "max=100000)") || OutcomeOf(err) != CallNotExecuted {
				t.Errorf("got %v (%T), want that it is too large and was not executed", err, err)
			}
			_, local := errors.AsType[*LocalError](err)
			if remote, ok := errors.AsType[*python.Exception](err); ok == local || ok && !remote.NotExecuted || ok != (tc.unaware) {
				t.Errorf("got %T, want an Exception if the client could not know, else a LocalError", err)
			}
			close(a.release)
			if err := within(t, other); err != nil {
				t.Errorf("another call: %v", err)
			}
			if err := p.Call(t.Context(), "echo", nil, 1); err != nil {
				t.Errorf("the next call: %v", err)
			}
			if p.mux.Load() != nil {
				d.mu.Lock()
				defer d.mu.Unlock()
				if n := len(d.conns); n > 2 || n > 1 && tc.name != "blob" { // which has a connection of its own
					t.Errorf("%d connections, want 1", n)
				}
			}
		})
	}
}

// forgetLimit makes an idle connection of its own take all sizes.
func (p *Proxy) forgetLimit(t *testing.T) {
	if err := p.Call(t.Context(), "echo", nil, 1); err != nil {
		t.Fatal(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle[len(p.idle)-1].peerLimit = wire.MaxSendBytes
}

// A client that makes one call at a time, as Python's do, can go on after a request that was too
// large.  It reads no answer to a oneway call, so that it would learn of a closed connection from
// its next call.
func TestTooLargeRequestKeepsConnection(t *testing.T) {
	t.Parallel()
	_, d, _ := serveAccount(t, DaemonOptions{MaxMessageBytes: 100_000}, ProxyOptions{})
	c := dialRaw(t, d)
	c.send(wire.Header{Type: wire.MsgConnect, Serializer: 4}, nil, c.value(4, map[string]any{"handshake": "hello", "object": "account"}))
	c.receive()
	echo := func(seq, flags uint16, v any) {
		c.send(wire.Header{Type: wire.MsgInvoke, Serializer: 4, Seq: seq, Flags: flags}, nil,
			c.request(python.Request{Object: "account", Method: "echo", Args: []any{v}, Kwargs: noKwargs}))
	}
	large := strings.Repeat("x", 200_000)
	echo(1, wire.FlagOneway, large)
	echo(2, 0, large)
	if m := c.receive(); m.Seq != 2 || m.Flags&wire.FlagException == 0 {
		t.Errorf("got reply %d with flags %b, want exception 2", m.Seq, m.Flags)
	}
	echo(3, 0, "small")
	if m := c.receive(); m.Seq != 3 || m.Flags&wire.FlagException != 0 {
		t.Errorf("got reply %d with flags %b, want result 3", m.Seq, m.Flags)
	}
}

// A reply that is too large for the client concerns the call alone, and is none of a method that
// did not run.
func TestTooLargeReply(t *testing.T) {
	t.Parallel()
	a, _, p := serveAccount(t, DaemonOptions{}, ProxyOptions{MaxMessageBytes: 100_000})
	connectWithoutKeepalive(t, p)
	defer close(a.release)
	other := start(func() error { return p.Call(context.Background(), "block", nil, "x") })
	within(t, a.entered)
	m := p.mux.Load()
	for range 3 {
		err := p.Call(t.Context(), "echo", nil, make([]byte, 300_000))
		if !errors.Is(err, python.MessageTooLargeError) || !strings.Contains(err.Error(), "max=100000)") || OutcomeOf(err) == CallNotExecuted {
			t.Errorf("got %v, want that it is too large", err)
		}
	}
	a.release <- struct{}{}
	if err := within(t, other); err != nil || p.mux.Load() != m {
		t.Errorf("another call: %v", err)
	}
}

// A request that is no request ends neither the connection that others use, nor their calls.
func TestSpoiltRequestAmongOthers(t *testing.T) {
	t.Parallel()
	a, d, _ := serveAccount(t, DaemonOptions{}, ProxyOptions{})
	defer close(a.release)
	c := dialRaw(t, d)
	c.send(wire.Header{Type: wire.MsgConnect, Serializer: 4}, Annotations{wire.AnnotationAbilities: wire.MuxAbilities},
		c.value(4, map[string]any{"handshake": "hello", "object": "account"}))
	c.receive()
	c.send(wire.Header{Type: wire.MsgInvoke, Serializer: 4, Seq: 1}, nil, c.request(python.Request{Object: "account", Method: "block", Args: []any{"x"}, Kwargs: noKwargs}))
	within(t, a.entered)
	request := c.request(python.Request{Object: "account", Method: "sum", Args: []any{1}, Kwargs: noKwargs})
	for want, send := range map[string]func(h wire.Header){
		"ProtocolError: compressed payload": func(h wire.Header) { h.Flags = wire.FlagCompressed; c.send(h, nil, request) },
		"ProtocolError: annotation chunk length": func(h wire.Header) {
			b, err := wire.AppendMessage(nil, h, Annotations{"TEST": []byte("x")}, request)
			if err != nil {
				t.Fatal(err)
			}
			b[wire.HeaderBytes+7] = 99 // the length of the annotation
			c.sendBytes(b)
		},
		"ValueError: core: msgpack": func(h wire.Header) { c.send(h, nil, []byte{0xc1}) },
	} {
		send(wire.Header{Type: wire.MsgInvoke, Serializer: 4, Seq: 2})
		m := c.receive()
		if e, ok := c.parse(m).(*python.Exception); !ok || m.Seq != 2 || !strings.HasPrefix(e.Error(), want) {
			t.Errorf("got %+v: %v, want %q", m.Header, e, want)
		}
	}
	a.release <- struct{}{}
	if m := c.receive(); m.Seq != 1 || c.parse(m) != "x" {
		t.Errorf("the other call: got %+v", m.Header)
	}
}
