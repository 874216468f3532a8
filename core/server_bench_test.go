package core

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// BenchmarkServe measures what the server's end spends on a request that comes together with 42
// others, as with 64 callers, without sockets.
//
//	go test -run - -bench Serve -benchmem ./core
func BenchmarkServe(b *testing.B) {
	d := serve(b, DaemonOptions{})
	typed, err := d.Register("typed", typedServant(), expose.Options{})
	if err != nil {
		b.Fatal(err)
	}
	value, err := d.Register("value", newAccount(), expose.Options{})
	if err != nil {
		b.Fatal(err)
	}
	s, _ := python.SerializerByName("msgpack")
	for _, bench := range []struct {
		name string
		r    python.Request
		h    wire.Header
	}{
		{"add", python.Request{Object: typed.Object, Method: "add", Args: []any{20, 22}}, wire.Header{}},
		{"text", python.Request{Object: typed.Object, Method: "text", Args: []any{strings.Repeat("x", 1024)}}, wire.Header{}},
		{"oneway", python.Request{Object: typed.Object, Method: "add", Args: []any{20, 22}}, wire.Header{Flags: wire.FlagOneway}},
		{"reflected", python.Request{Object: value.Object, Method: "Echo", Args: []any{1}}, wire.Header{}},
	} {
		b.Run(bench.name, func(b *testing.B) {
			bench.r.Kwargs = noKwargs
			payload, err := s.AppendRequest(nil, bench.r)
			if err != nil {
				b.Fatal(err)
			}
			bench.h.Type, bench.h.Serializer = wire.MsgInvoke, s.ID()
			message, err := wire.AppendMessage(nil, bench.h, nil, payload)
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			newServerConn(d, newReplayConn(b, bench.r.Object, wire.MuxAbilities, replayed, message)).serve(context.Background())
		})
	}
}

// BenchmarkServePacked is BenchmarkServe with requests in packed messages.
func BenchmarkServePacked(b *testing.B) {
	d := serve(b, DaemonOptions{})
	uri, err := d.Register("typed", typedServant(), expose.Options{})
	if err != nil {
		b.Fatal(err)
	}
	methods := d.object("typed").meta.Methods
	for _, bench := range []struct {
		name, method string
		seq          uint16
		args         []any
	}{
		{"add", "add", 0, []any{20, 22}},
		{"text", "text", 0, []any{strings.Repeat("x", 1024)}},
		{"oneway", "add", wire.PackedOneway, []any{20, 22}},
	} {
		b.Run(bench.name, func(b *testing.B) {
			v := newCall(bench.method, nil, bench.args)
			if err := v.encode(nil); err != nil {
				b.Fatal(err)
			}
			message := []byte(wire.PackedInvoke)
			calls := 0
			for ; calls < replayed && len(message) < wire.MaxPacked/4; calls++ {
				message = wire.AppendCall(message, bench.seq, slices.Index(methods, bench.method), v.Args.N, v.Args.B, nil, 0, 0)
			}
			wire.SealPacked(message)
			b.ReportAllocs()
			newServerConn(d, newReplayConn(b, uri.Object, wire.PackedAbilities, calls, message)).serve(context.Background())
		})
	}
}

const replayed = 43 // requests at a time

// replayConn is the connection of a client that sends the same requests again and again, b.N of
// them or a few more.
type replayConn struct {
	net.Conn
	b     *testing.B
	batch []byte
	calls int // in batch
	left  int // calls
	rest  []byte
}

// newReplayConn returns the connection of a client that sends so many calls at a time, in messages
// of the same bytes.
func newReplayConn(b *testing.B, object string, abilities []byte, calls int, message []byte) *replayConn {
	s, _ := python.SerializerByName("msgpack")
	payload, err := s.AppendValue(nil, map[string]any{"handshake": "hello", "object": object})
	if err != nil {
		b.Fatal(err)
	}
	connect, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgConnect, Serializer: s.ID()}, Annotations{wire.AnnotationAbilities: abilities}, payload)
	if err != nil {
		b.Fatal(err)
	}
	if abilities[0]&wire.AbilityPacked == 0 {
		message = bytes.Repeat(message, calls)
	}
	return &replayConn{b: b, rest: connect, batch: message, calls: calls, left: b.N}
}

func (c *replayConn) Read(p []byte) (int, error) {
	if len(c.rest) == 0 {
		if c.left <= 0 {
			return 0, io.EOF
		}
		c.left -= c.calls
		c.rest = c.batch
	}
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

func (c *replayConn) Write(p []byte) (int, error)      { return len(p), nil }
func (c *replayConn) Close() error                     { return nil }
func (c *replayConn) RemoteAddr() net.Addr             { return replayAddr{} }
func (c *replayConn) SetDeadline(time.Time) error      { c.b.ResetTimer(); return nil }
func (c *replayConn) SetReadDeadline(time.Time) error  { return nil }
func (c *replayConn) SetWriteDeadline(time.Time) error { return nil }

type replayAddr struct{}

func (replayAddr) Network() string { return "replay" }
func (replayAddr) String() string  { return "replay" }
