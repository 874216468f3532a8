package core

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// packedClient is a client that packs calls by hand.
type packedClient struct {
	*rawClient
	methods []string // sorted
}

func connectPacked(t testing.TB, d *Daemon, object string) *packedClient {
	t.Helper()
	c := dialRaw(t, d)
	c.send(wire.Header{Type: wire.MsgConnect, Serializer: msgpackID}, Annotations{wire.AnnotationAbilities: wire.PackedAbilities},
		c.value(msgpackID, map[string]any{"handshake": "hello", "object": object}))
	m := c.receive()
	if data, _ := m.Annotation(wire.AnnotationAbilities); !bytes.Equal(data, wire.PackedAbilities) {
		t.Fatalf("handshake: got type %d and abilities %x, want %x", m.Type, data, wire.PackedAbilities)
	}
	meta := c.parse(m).(map[string]any)["meta"].(map[string]any)
	items, _ := python.Sequence(meta["methods"])
	methods, _ := python.Texts(items)
	slices.Sort(methods)
	return &packedClient{c, methods}
}

// call returns a packed call.
func (c *packedClient) call(seq uint16, method string, args ...any) []byte {
	c.t.Helper()
	v := newCall(method, nil, args)
	if err := v.encode(nil); err != nil {
		c.t.Fatal(err)
	}
	return wire.AppendCall(nil, seq, slices.Index(c.methods, method), v.Args.N, v.Args.B, nil, 0, 0)
}

// packed returns a packed message of those parts.
func packed(header string, parts ...[]byte) []byte {
	b := append([]byte(header), bytes.Join(parts, nil)...)
	wire.SealPacked(b)
	return b
}

// answers returns the next n replies by their numbers, packed or not: values, and the texts of
// exceptions.
func (c *packedClient) answers(n int) map[uint16]any {
	c.t.Helper()
	got := make(map[uint16]any)
	for len(got) < n {
		m := c.receive()
		if m.Flags&wire.FlagPacked == 0 {
			got[m.Seq] = c.parse(m)
			if e, ok := got[m.Seq].(*python.Exception); ok {
				got[m.Seq] = e.Error()
			}
			continue
		}
		for b := m.Payload; len(b) > 0; {
			seq, value, rest, err := wire.CutValue(b)
			if err != nil {
				c.t.Fatal(err)
			}
			got[seq], b = c.parse(wire.Message{Header: m.Header, Payload: value}), rest
		}
	}
	return got
}

// packedServant has methods that wait for each other.
func packedServant() *expose.Servant {
	released := make(chan struct{})
	return &expose.Servant{Class: "Packed", Methods: append(typedServant().Methods,
		expose.Method{Name: "wait", Direct: func(ctx context.Context, _ *expose.Decoder, result *expose.Encoder) error {
			select {
			case <-released:
			case <-ctx.Done():
			}
			result.String("waited")
			return nil
		}},
		expose.Method{Name: "release", Direct: func(context.Context, *expose.Decoder, *expose.Encoder) error { close(released); return nil }},
		expose.Method{Name: "bounded", Direct: func(ctx context.Context, _ *expose.Decoder, result *expose.Encoder) error {
			_, bounded := ctx.Deadline()
			result.Bool(bounded)
			return nil
		}},
		expose.Method{Name: "boxed", Func: func(context.Context, []any) (any, error) { return "boxed", nil }},
	)}
}

// A reply does not wait for a later call that takes long, though no further request comes.
func TestReplyBeforeLongCall(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	if _, err := d.Register("packed", packedServant(), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	c := connectPacked(t, d, "packed")
	c.sendBytes(packed(wire.PackedInvoke, c.call(1, "add", 20, 22), c.call(2, "wait")))
	if got := c.answers(1); got[1] != int64(42) {
		t.Errorf("got %v, want 42 for call 1", got)
	}
}

// Calls in packed messages and in messages of their own are answered alike, whatever becomes of
// them, and none keeps the others of its message waiting.
func TestPackedCalls(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	if _, err := d.Register("packed", packedServant(), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	c := connectPacked(t, d, "packed")
	unknown := c.call(9, "nothing")
	binary.BigEndian.PutUint16(unknown[2:], 99)
	bounded := wire.AppendCall(nil, 10, slices.Index(c.methods, "bounded"), 0, nil, nil, 60_000, 0)
	ordinary := must(wire.AppendMessage(nil, wire.Header{Type: wire.MsgInvoke, Serializer: msgpackID, Seq: 11}, nil,
		c.request(python.Request{Object: "packed", Method: "add", Args: []any{1, 1}, Kwargs: noKwargs})))
	c.sendBytes(slices.Concat(
		packed(wire.PackedInvoke, c.call(1, "add", 20, 22), c.call(2, "wait"), c.call(3, "text", "ä"), c.call(4, "boxed"), c.call(wire.PackedOneway, "fire"),
			c.call(5, "add", 6, 7), c.call(6, "add", 7, 7), c.call(7, "add"), c.call(8, "text", strings.Repeat("x", wire.MaxPackedPart)), unknown, bounded),
		ordinary,
		packed(wire.PackedInvoke, c.call(12, "release"), c.call(13, "bounded"))))
	want := map[uint16]any{1: int64(42), 2: "waited", 3: "ä", 4: "boxed", 8: strings.Repeat("x", wire.MaxPackedPart), 10: true, 11: int64(2), 12: nil, 13: false}
	wantErrors := map[uint16]string{5: "no thirteen", 6: "panic: fourteen", 7: "missing", 9: "method number 99, but the object has 12 methods"}
	got := c.answers(len(want) + len(wantErrors))
	for seq, value := range want {
		if got[seq] != value {
			t.Errorf("call %d: got %.50v, want %.50v", seq, got[seq], value)
		}
	}
	for seq, text := range wantErrors {
		if s, _ := got[seq].(string); !strings.Contains(s, text) {
			t.Errorf("call %d: got %v, want an exception with %q", seq, got[seq], text)
		}
	}
}

// A packed message that cannot be taken apart ends its connection, and no other.
func TestPackedRubbish(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	if _, err := d.Register("packed", packedServant(), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	good := connectPacked(t, d, "packed")
	call := good.call(1, "add", 20, 22)
	longer := func(at int) []byte {
		b := slices.Clone(call)
		b[at]++
		return b
	}
	for _, tc := range []struct {
		name string
		b    []byte
	}{
		{"cut in the head", call[:5]},
		{"cut in the arguments", call[:len(call)-1]},
		{"more annotations than there are", longer(5)},
		{"more arguments than there are", longer(7)},
		{"too long", bytes.Repeat(call, wire.MaxPacked/len(call))},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := connectPacked(t, d, "packed")
			c.sendBytes(packed(wire.PackedInvoke, tc.b))
			if m, err := c.ReadMessage(); err != io.EOF {
				t.Errorf("got %q, %v, want the end of the connection", m.Payload, err)
			}
		})
	}
	good.sendBytes(packed(wire.PackedInvoke, call))
	if got := good.answers(1); got[1] != int64(42) {
		t.Errorf("the other connection: got %v", got)
	}
}

// Packed results that are none end the connection with an error that says why.
func TestPackedBadReplies(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ name, reply, want string }{
		{"to no call", wire.PackedResult + "\x00\x4d\x00\x01\x2a", "reply 77 to no call"},
		{"cut in the head", wire.PackedResult + "\x00\x00\x00", "packed message ends with 3 bytes, want a result"},
		{"longer than the message", wire.PackedResult + "\x00\x00\x00\x02\x2a", "packed result of 6 bytes, but the message ends after 5"},
		{"too long", wire.PackedResult + strings.Repeat("\x00", wire.MaxPacked), "packed message of 65576 bytes, want at most 65536"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			uri := fakeServer(t, func(c *rawClient) {
				if !c.welcomeWith(wire.PackedAbilities) {
					return
				}
				if _, err := c.ReadMessage(); err == nil {
					c.sendBytes(packed(tc.reply))
					c.ReadMessage()
				}
			})
			p := NewProxy(uri, ProxyOptions{})
			defer p.Close()
			if err := p.Call(t.Context(), "m", nil); err == nil || !strings.Contains(err.Error(), tc.want) || OutcomeOf(err) != CallUnknown {
				t.Errorf("got %v, want %q and an unknown outcome", err, tc.want)
			}
		})
	}
}

// Only ends that both take packed messages send them.
func TestPackedIsAgreedOn(t *testing.T) {
	t.Parallel()
	small := wire.MaxPacked - 1
	for _, tc := range []struct {
		name   string
		server DaemonOptions
		client ProxyOptions
		want   bool
	}{
		{"default", DaemonOptions{}, ProxyOptions{}, true},
		{"small messages to the server", DaemonOptions{MaxMessageBytes: small}, ProxyOptions{}, false},
		{"small messages to the client", DaemonOptions{}, ProxyOptions{MaxMessageBytes: small}, false},
		{"the server compresses", DaemonOptions{Compress: true}, ProxyOptions{}, false},
		{"the client compresses", DaemonOptions{}, ProxyOptions{Compress: true}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			d := serve(t, tc.server)
			uri, err := d.Register("typed", typedServant(), expose.Options{})
			if err != nil {
				t.Fatal(err)
			}
			p := NewProxy(uri, tc.client)
			defer p.Close()
			if sum, err := add(t.Context(), p, 1, 2); err != nil || sum != 3 {
				t.Errorf("got %d, %v, want 3", sum, err)
			}
			d.mu.Lock()
			defer d.mu.Unlock()
			for c := range d.conns {
				if got := p.mux.Load().c.packs; got != tc.want || c.packs != tc.want {
					t.Errorf("packed: got %t at the client and %t at the server, want %t", got, c.packs, tc.want)
				}
			}
		})
	}
}

// A method keeps its number while the object is replaced by one with other methods.
func TestPackedObjectIsReplaced(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	servant := func(version string, methods ...string) *expose.Servant {
		s := &expose.Servant{Class: "Versioned"}
		for _, name := range methods {
			s.Methods = append(s.Methods, expose.Method{Name: name, Direct: func(_ context.Context, _ *expose.Decoder, result *expose.Encoder) error {
				result.String(name + version)
				return nil
			}})
		}
		return s
	}
	uri, err := d.Register("o", servant("1", "a", "b"), expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p := NewProxy(uri, ProxyOptions{})
	defer p.Close()
	call := func(method, want string, wantErr error) {
		t.Helper()
		got := ""
		if err := p.Call(t.Context(), method, &got); got != want || !errors.Is(err, wantErr) {
			t.Errorf("%s: got %q, %v, want %q, %v", method, got, err, want, wantErr)
		}
	}
	call("b", "b1", nil)
	d.Unregister("o")
	call("b", "", python.DaemonError)
	if _, err := d.Register("o", servant("2", "b", "c"), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	call("b", "b2", nil)
	call("a", "", python.AttributeError)
}

// While a server shuts down, packed calls are answered as others: they did not run.
func TestPackedDrain(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{DrainTimeout: time.Minute})
	if _, err := d.Register("packed", packedServant(), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	c := connectPacked(t, d, "packed")
	c.sendBytes(packed(wire.PackedInvoke, c.call(1, "add", 1, 1)))
	c.answers(1) // a connection that is not ready yet gets no notice
	down := start(func() error { return d.Shutdown(context.Background()) })
	if m := c.receive(); m.Seq != wire.NoticeSeq {
		t.Fatalf("got reply %d, want the notice that the server shuts down", m.Seq)
	}
	c.sendBytes(packed(wire.PackedInvoke, c.call(2, "add", 1, 1)))
	m := c.receive()
	if _, rejected := m.Annotation(wire.AnnotationNotExecuted); !rejected || m.Seq != 2 {
		t.Errorf("got reply %d: %v, want one that says that call 2 did not run", m.Seq, c.parse(m))
	}
	d.Close()
	<-down
}

// Oneway calls that ask have correlation ids of their own.
func TestPackedOnewayIDs(t *testing.T) {
	t.Parallel()
	ids := make(chan [16]byte, 3)
	d := serve(t, DaemonOptions{})
	uri, err := d.Register("o", &expose.Servant{Class: "Asks", Methods: []expose.Method{
		{Name: "ask", Oneway: true, Direct: func(ctx context.Context, _ *expose.Decoder, _ *expose.Encoder) error {
			ids <- CallInfoFrom(ctx).CorrelationID
			return nil
		}},
	}}, expose.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p := NewProxy(uri, ProxyOptions{})
	defer p.Close()
	seen := make(map[[16]byte]bool)
	for range cap(ids) {
		if err := p.Call(t.Context(), "ask", nil); err != nil {
			t.Fatal(err)
		}
		seen[<-ids] = true
	}
	if len(seen) != cap(ids) || seen[[16]byte{}] {
		t.Errorf("got ids %v, want %d", seen, cap(ids))
	}
}

// The memory of a packed message is its connection's until the last of its calls has been made,
// however large the calls before that are.
func TestPackedMemory(t *testing.T) {
	t.Parallel()
	servant := packedServant()
	servant.Methods = append(servant.Methods, expose.Method{Name: "others", Direct: func(context.Context, *expose.Decoder, *expose.Encoder) error {
		b := bufpool.GetLarge(1) // as another connection does that reads a large message
		copy(b[:cap(b)], bytes.Repeat([]byte("?"), cap(b)))
		return nil
	}})
	d := serve(t, DaemonOptions{})
	if _, err := d.Register("packed", servant, expose.Options{}); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		bufpool.KeepLarge(make([]byte, 0, 1<<20))
		c := connectPacked(t, d, "packed")
		large := strings.Repeat("x", wire.LargeBytes)
		c.sendBytes(packed(wire.PackedInvoke, c.call(1, "text", large), c.call(2, "others"), c.call(3, "text", "mine")))
		if got := c.answers(3); got[1] != large || got[3] != "mine" {
			t.Fatalf("got %.20q and %q, want %.20q and %q", got[1], got[3], large, "mine")
		}
	}
}
