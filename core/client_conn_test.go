package core

import (
	"net"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// What a server did to an idle connection is noticed before the next request is written to it, also
// if it goes on reading; that call is made with another connection.
func TestAskStale(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(c *rawClient){
		"closed":      func(c *rawClient) { c.nc.Close() },
		"half closed": func(c *rawClient) { c.nc.(*net.TCPConn).CloseWrite() },
		"stray byte":  func(c *rawClient) { c.sendBytes([]byte{0}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var requests, connects atomic.Int32
			spoiled := make(chan struct{}, 10)
			uri := fakeServer(t, func(c *rawClient) {
				connects.Add(1)
				if !c.welcome() {
					return
				}
				for answered := false; ; answered = true {
					m, err := c.ReadMessage()
					if err != nil {
						return
					}
					requests.Add(1)
					if answered || m.Flags&wire.FlagOneway != 0 {
						continue // a client that waited for this one would wait for ever
					}
					c.send(wire.Header{Type: wire.MsgResult, Serializer: m.Serializer, Seq: m.Seq}, nil, c.value(m.Serializer, 1))
					spoil(c)
					spoiled <- struct{}{}
				}
			})
			p := proxyFor(t, uri, ProxyOptions{})
			for range 5 {
				if err := p.Call(t.Context(), "m", nil); err != nil {
					t.Fatal(err)
				}
				within(t, spoiled)
				eventually(t, func() bool {
					p.mu.Lock()
					defer p.mu.Unlock()
					return len(p.idle) == 0 || !p.idle[0].isQuiet()
				})
			}
			if err := p.CallOneway(t.Context(), "ow"); err != nil {
				t.Error(err)
			}
			eventually(t, func() bool { return requests.Load() == 6 })
			if n := connects.Load(); n != 6 {
				t.Errorf("%d connections, want one for each call", n)
			}
		})
	}
}

// Answers come in pieces, some of them at once.
func TestAskPieces(t *testing.T) {
	t.Parallel()
	uri := fakeServer(t, func(c *rawClient) {
		if !c.welcome() {
			return
		}
		for {
			m, err := c.ReadMessage()
			if err != nil {
				return
			}
			b, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgResult, Serializer: m.Serializer, Seq: m.Seq}, nil, c.value(m.Serializer, int(m.Seq)))
			if err != nil {
				t.Error(err)
				return
			}
			for step := 1 + int(m.Seq)%len(b); len(b) > 0; b = b[min(step, len(b)):] {
				c.sendBytes(b[:min(step, len(b))])
			}
		}
	})
	p := proxyFor(t, uri, ProxyOptions{})
	var last int
	for i := range 500 {
		var got int
		if err := p.Call(t.Context(), "m", &got); err != nil || i > 0 && got != last+1 {
			t.Fatalf("call %d: got %d, %v, want %d", i, got, err, last+1)
		}
		last = got
	}
}
