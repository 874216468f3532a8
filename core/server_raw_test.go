package core

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// rawClient speaks to a daemon in bytes.
type rawClient struct {
	t  testing.TB
	nc net.Conn
	*wire.Conn
}

func dialRaw(t testing.TB, d *Daemon) *rawClient {
	t.Helper()
	connect := new(net.Dialer).DialContext
	if ln, ok := d.ln.Listener.(*pipeListener); ok {
		connect = ln.dial
	}
	nc, err := connect(t.Context(), "tcp", d.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	if err := nc.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return &rawClient{t: t, nc: nc, Conn: wire.New(nc, 1<<26)}
}

// connectRaw dials and does the handshake in msgpack.
func connectRaw(t testing.TB, d *Daemon, object string) *rawClient {
	t.Helper()
	c := dialRaw(t, d)
	c.send(wire.Header{Type: wire.MsgConnect, Serializer: 4}, Annotations{wire.AnnotationAbilities: {0}}, c.value(4, map[string]any{"handshake": "hello", "object": object}))
	if m := c.receive(); m.Type != wire.MsgConnectOK {
		t.Fatalf("handshake: got type %d: %q", m.Type, m.Payload)
	}
	return c
}

func (c *rawClient) value(serializer uint8, v any) []byte {
	c.t.Helper()
	s, ok := python.SerializerByID(serializer)
	if !ok {
		c.t.Fatalf("no serializer %d", serializer)
	}
	b, err := s.AppendValue(nil, v)
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

func (c *rawClient) parse(m wire.Message) any {
	c.t.Helper()
	s, ok := python.SerializerByID(m.Serializer)
	if !ok {
		c.t.Fatalf("no serializer %d", m.Serializer)
	}
	v, err := s.ParseValue(m.Payload)
	if err != nil {
		c.t.Fatalf("%q: %v", m.Payload, err)
	}
	return v
}

func (c *rawClient) request(r python.Request) []byte {
	c.t.Helper()
	s, _ := python.SerializerByID(4)
	b, err := s.AppendRequest(nil, r)
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

func (c *rawClient) send(h wire.Header, a Annotations, payload []byte) {
	c.t.Helper()
	b, err := wire.AppendMessage(nil, h, a, payload)
	if err == nil && c.Pyro4 != nil {
		b, err = c.Pyro4.Translate(b, 0)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	c.sendBytes(b)
}

func (c *rawClient) sendBytes(b []byte) {
	c.t.Helper()
	if _, err := c.nc.Write(b); err != nil {
		c.t.Fatal(err)
	}
}

// receive returns a copy of the next message.
func (c *rawClient) receive() wire.Message {
	c.t.Helper()
	m, err := c.ReadMessage()
	if err != nil {
		c.t.Fatalf("read: %v", err)
	}
	m.Payload, m.Annotations = bytes.Clone(m.Payload), bytes.Clone(m.Annotations)
	return m
}

// expectClosed reads the end, and nothing before it.
func (c *rawClient) expectClosed() {
	c.t.Helper()
	m, err := c.ReadMessage()
	if err == nil {
		c.t.Fatalf("got a message of type %d (%q), want the end of the connection", m.Type, m.Payload)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatal("the connection is still open")
	}
}

// expectOpen pings.
func (c *rawClient) expectOpen() {
	c.t.Helper()
	c.send(wire.Header{Type: wire.MsgPing, Serializer: wire.PingSerializer, Seq: 0xbeef}, nil, []byte("ping"))
	m := c.receive()
	if m.Type != wire.MsgPing || m.Seq != 0xbeef || m.Serializer != wire.PingSerializer || string(m.Payload) != "pong" {
		c.t.Fatalf("ping: got %+v", m)
	}
}

func (c *rawClient) expectException(class python.ExceptionClass, text string) *python.Exception {
	c.t.Helper()
	m := c.receive()
	e, ok := c.parse(m).(*python.Exception)
	if m.Type != wire.MsgResult || m.Flags&wire.FlagException == 0 || !ok || e.Class != class || e.Text() != text {
		c.t.Fatalf("got type %d, flags %x, %v, want %s: %s", m.Type, m.Flags, c.parse(m), class, text)
	}
	if len(e.Traceback) == 0 || !strings.HasSuffix(e.Traceback[len(e.Traceback)-1], "\n") {
		c.t.Errorf("traceback %q, want lines that end in a newline", e.Traceback)
	}
	return e
}

// TestHandshakeRefusals compares with what a stock daemon was seen to answer.
func TestHandshakeRefusals(t *testing.T) {
	t.Parallel()
	_, d, _ := serveAccount(t, DaemonOptions{MaxMessageBytes: 1000}, ProxyOptions{})
	connect := func(payload []byte) []byte {
		b, err := wire.AppendMessage(nil, wire.Header{Type: wire.MsgConnect, Serializer: 4, Seq: 7}, nil, payload)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	msgpack := func(v any) []byte {
		s, _ := python.SerializerByID(4)
		b, err := s.AppendValue(nil, v)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	plain := func(h wire.Header) []byte {
		b, err := wire.AppendMessage(nil, h, nil, []byte("ping"))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	changed := func(at int, b ...byte) []byte {
		frame := connect(msgpack("x"))
		copy(frame[at:], b)
		return frame
	}
	hello := map[string]any{"handshake": "hello"}
	for _, test := range []struct {
		name string
		sent []byte
		text string
		seq  uint16 // and in msgpack, if it is not 0; else in marshal
		raw  string // the payload, if it matters
	}{
		{name: "garbage", sent: []byte("GET / HTTP/1.0\r\n\r\n"), text: "invalid data", raw: "\xfa\x0cinvalid data"},
		{name: "garbage of six bytes", sent: []byte("GET / "), text: "invalid data"},
		{name: "version 503", sent: changed(4, 1, 0xf7), text: "invalid protocol version: 503", raw: "\xfa\x1dinvalid protocol version: 503"},
		{name: "six bytes of version 47", sent: []byte("PYRO\x00\x2f"), text: "invalid protocol version: 47"},
		{name: "bad magic", sent: changed(38, 0), text: "invalid message or protocol version", raw: "\xfa\x23invalid message or protocol version"},
		{name: "INVOKE first", sent: plain(wire.Header{Type: wire.MsgInvoke, Seq: 9}), text: "invalid msg type 4 received (expected: 1)",
			raw: "\xfa\x29invalid msg type 4 received (expected: 1)"},
		{name: "PING first", sent: plain(wire.Header{Type: wire.MsgPing}), text: "invalid msg type 6 received (expected: 1)"},
		{name: "too large", sent: changed(12, 0x40), text: "message too large (1073741826, max=1000)"},
		{name: "bad annotations", sent: append(changed(19, 1), 0), text: "annotation chunk length exceeds remaining data"},
		{name: "unknown object", sent: connect(msgpack(map[string]any{"handshake": "hello", "object": "nobody"})), text: "unknown object", seq: 7},
		{name: "object is no str", sent: connect(msgpack(map[string]any{"handshake": "hello", "object": 5})), text: "unknown object", seq: 7},
		{name: "no object", sent: connect(msgpack(hello)), text: "'object'", seq: 7},
		{name: "no handshake", sent: connect(msgpack(map[string]any{"object": "account"})), text: "'handshake'", seq: 7},
		{name: "a list", sent: connect(msgpack([]any{1})), text: "list indices must be integers or slices, not str", seq: 7},
		{name: "a str", sent: connect(msgpack("hello")), text: "string indices must be integers, not 'str'", seq: 7},
		{name: "an int", sent: connect(msgpack(1)), text: "'int' object is not subscriptable", seq: 7},
		{name: "unreadable", sent: connect([]byte{0xc1}), seq: 7},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := dialRaw(t, d)
			c.sendBytes(test.sent)
			m := c.receive()
			wantSerializer := (python.Marshal{}).ID()
			if test.seq != 0 {
				wantSerializer = 4
			}
			if m.Type != wire.MsgConnectFail || m.Seq != test.seq || m.Serializer != wantSerializer {
				t.Fatalf("got type %d, number %d, serializer %d, want 3, %d, %d", m.Type, m.Seq, m.Serializer, test.seq, wantSerializer)
			}
			if test.raw != "" && string(m.Payload) != test.raw {
				t.Errorf("got %q, want %q", m.Payload, test.raw)
			}
			if test.text != "" {
				if got := c.parse(m); got != test.text {
					t.Errorf("got %q, want %q", got, test.text)
				}
			}
			c.expectClosed()
		})
	}
	t.Run("large message before the handshake", func(t *testing.T) {
		t.Parallel()
		_, d, _ := serveAccount(t, DaemonOptions{}, ProxyOptions{})
		c := dialRaw(t, d)
		c.sendBytes(changed(12, 0, 0x10, 0, 1))
		if got, want := c.parse(c.receive()), "message too large (1048577, max=1048576)"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		c = connectRaw(t, d, "account")
		c.send(wire.Header{Type: wire.MsgInvoke, Serializer: 4, Seq: 1}, nil,
			c.request(python.Request{Object: "account", Method: "echo", Args: []any{strings.Repeat("x", 1<<20)}, Kwargs: noKwargs}))
		if m := c.receive(); m.Flags&wire.FlagException != 0 {
			t.Errorf("after the handshake: got %v", c.parse(m))
		}
	})
	t.Run("unknown serializer", func(t *testing.T) {
		t.Parallel()
		c := dialRaw(t, d)
		c.send(wire.Header{Type: wire.MsgConnect, Serializer: 9}, nil, []byte("x"))
		c.expectClosed()
	})
}

// TestConnectOK looks at the answer in every serializer.
func TestConnectOK(t *testing.T) {
	t.Parallel()
	_, d, _ := serveAccount(t, DaemonOptions{}, ProxyOptions{})
	for _, s := range python.Serializers() {
		t.Run(s.Name(), func(t *testing.T) {
			t.Parallel()
			c := dialRaw(t, d)
			c.send(wire.Header{Type: wire.MsgConnect, Serializer: s.ID(), Seq: 3}, nil,
				c.value(s.ID(), map[string]any{"handshake": []any{"any", "thing"}, "object": "account"}))
			m := c.receive()
			if m.Type != wire.MsgConnectOK || m.Seq != 3 || m.Serializer != s.ID() || m.Flags != wire.FlagCorrelationID {
				t.Fatalf("got %+v", m.Header)
			}
			reply := c.parse(m).(map[string]any)
			if reply["handshake"] != "hello" {
				t.Errorf("handshake: got %v", reply["handshake"])
			}
			members, err := newMembers(reply["meta"], "account")
			if err != nil || members.methods.find("deposit") == nil || !members.methods.find("ping").oneway ||
				!slices.Contains(members.Attrs, "credit_limit") || slices.Contains(members.Attrs, "secret") {
				t.Errorf("metadata: %v, %+v", err, members)
			}
			if len(m.Annotations) > 0 {
				t.Errorf("a client of another project gets annotations: %q", m.Annotations)
			}
			c.expectOpen()
			c = dialRaw(t, d)
			c.send(wire.Header{Type: wire.MsgConnect, Serializer: s.ID()}, Annotations{wire.AnnotationAbilities: {0}}, c.value(s.ID(), map[string]any{"handshake": "hello", "object": "account"}))
			m = c.receive()
			if data, ok := m.Annotation(wire.AnnotationContracts); !ok || string(data) != "echo=2\nping=1\n" || m.HasAbility(wire.AbilityMux) {
				t.Errorf("contracts: got %q, %v", data, ok)
			}
		})
	}
}

// TestReactions is the table of what a daemon does to messages after the handshake.
func TestReactions(t *testing.T) {
	t.Parallel()
	account, d, _ := serveAccount(t, DaemonOptions{MaxMessageBytes: 1000}, ProxyOptions{})
	call := func(method string, args ...any) python.Request {
		if args == nil {
			args = []any{}
		}
		return python.Request{Object: "account", Method: method, Args: args, Kwargs: noKwargs}
	}
	pseudo := func(method string, args ...any) python.Request {
		return python.Request{Object: "account", Method: method, Args: args}
	}
	invoke := wire.Header{Type: wire.MsgInvoke, Serializer: 4, Seq: 1}
	for _, test := range []struct {
		name   string
		r      python.Request
		class  python.ExceptionClass
		text   string
		closes bool
	}{
		{name: "unknown object", r: python.Request{Object: "nobody", Method: "x", Args: []any{}, Kwargs: noKwargs}, class: python.DaemonError, text: "unknown object"},
		{name: "unknown method", r: call("nope"), class: python.AttributeError, text: "'account' object has no attribute 'nope'"},
		{name: "private method", r: call("_nope"), class: python.AttributeError, text: "attempt to access private attribute '_nope'"},
		{name: "private dunder", r: call("__init__"), class: python.AttributeError, text: "attempt to access private attribute '__init__'"},
		{name: "other dunder", r: call("__len__"), class: python.AttributeError, text: "'account' object has no attribute '__len__'"},
		{name: "dotted", r: call("owner.x"), class: python.AttributeError, text: "'account' object has no attribute 'owner.x'"},
		{name: "hidden field", r: pseudo("__getattr__", "secret"), class: python.AttributeError, text: "type object 'account' has no attribute 'secret'"},
		{name: "attribute called", r: call("owner"), class: python.AttributeError, text: "attempt to access unexposed attribute 'owner'"},
		{name: "method read", r: pseudo("__getattr__", "echo"), class: python.AttributeError,
			text: "attempt to access unexposed or unknown remote attribute 'echo'"},
		{name: "unknown attribute read", r: pseudo("__getattr__", "nope"), class: python.AttributeError, text: "type object 'account' has no attribute 'nope'"},
		{name: "unknown attribute written", r: pseudo("__setattr__", "nope", 1), class: python.AttributeError, text: "type object 'account' has no attribute 'nope'"},
		{name: "attribute without name", r: pseudo("__getattr__"), class: "builtins.IndexError", text: "tuple index out of range"},
		{name: "attribute written without value", r: pseudo("__setattr__", "owner"), class: "builtins.IndexError", text: "tuple index out of range"},
		{name: "attribute name is int", r: pseudo("__getattr__", 1), class: python.TypeError, text: "attribute name must be string, not 'int'"},
		{name: "attribute of other type", r: pseudo("__setattr__", "credit_limit", "x"), class: python.TypeError,
			text: `attribute 'credit_limit': got str "x", want int`},
		{name: "attribute set to None", r: pseudo("__setattr__", "credit_limit", nil), class: python.TypeError, text: "attribute 'credit_limit': got None, want int"},
		{name: "too few arguments", r: call("deposit", "x"), class: python.TypeError, text: "deposit() missing 1 required positional argument: 'amount'"},
		{name: "too many arguments", r: call("deposit", "x", 1, 2), class: python.TypeError, text: "deposit() takes 2 positional arguments but 3 were given"},
		{name: "argument of other type", r: call("deposit", "x", "y"), class: python.TypeError, text: `deposit() argument 'amount': got str "y", want int`},
		{name: "exception", r: call("fail", "builtins.KeyError", "x"), class: "builtins.KeyError", text: "x"},
		{name: "Go error", r: call("fail", "", "plain"), class: python.RuntimeError, text: "plain"},
		{name: "deadline", r: call("fail", "deadline", "plain"), class: "builtins.TimeoutError", text: "plain: context deadline exceeded"},
		{name: "unknown Pyro class", r: call("fail", "Pyro5.errors.Nope", "x"), class: python.PyroError, text: "x"},
		{name: "NamingError", r: call("fail", string(python.NamingError), "x"), class: python.NamingError, text: "x"},
		{name: "panic", r: call("panic", "oops"), class: python.RuntimeError, text: "panic: oops"},
		{name: "result that cannot be sent", r: call("unsendable"), class: python.SerializeError},
		{name: "exception that cannot be sent", r: call("fail_unsendable"), class: python.PyroError},
		{name: "SecurityError", r: call("fail", string(python.SecurityError), "x"), class: python.SecurityError, text: "x", closes: true},
		{name: "CommunicationError", r: call("fail", string(python.CommunicationError), "x"), class: python.CommunicationError, text: "x", closes: true},
		{name: "ConnectionClosedError", r: call("fail", string(python.ConnectionClosedError), "x"), class: python.ConnectionClosedError, text: "x", closes: true},
		{name: "batch without flag", r: pseudo("<batch>", []any{"ping", []any{}, map[string]any{}}), class: python.AttributeError,
			text: "'account' object has no attribute '<batch>'"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := connectRaw(t, d, "account")
			c.send(invoke, nil, c.request(test.r))
			m := c.receive()
			e, ok := c.parse(m).(*python.Exception)
			if m.Seq != 1 || m.Serializer != 4 || m.Flags != wire.FlagException|wire.FlagCorrelationID || !ok || e.Class != test.class {
				t.Fatalf("got %+v: %v, want %s", m.Header, c.parse(m), test.class)
			}
			if test.text != "" && e.Text() != test.text {
				t.Errorf("text:\n got %s\nwant %s", e.Text(), test.text)
			}
			if n := len(e.Traceback); n < 2 || e.Traceback[n-1] != e.Error()+"\n" {
				t.Errorf("traceback: got %q", e.Traceback)
			}
			_, notExecuted := m.Annotation(wire.AnnotationNotExecuted)
			if notExecuted != (test.name == "unknown object") {
				t.Errorf("annotation PCNX: got %v", notExecuted)
			}
			if test.closes {
				c.expectClosed()
			} else {
				c.expectOpen()
			}
		})
	}
	for _, test := range []struct {
		name string
		h    wire.Header
	}{
		{"second CONNECT", wire.Header{Type: wire.MsgConnect, Serializer: 4}},
		{"RESULT from a client", wire.Header{Type: wire.MsgResult, Serializer: 4}},
		{"unknown type", wire.Header{Type: 99, Serializer: 4}},
		{"unknown serializer", wire.Header{Type: wire.MsgInvoke, Serializer: 9}},
		{"not compressed", wire.Header{Type: wire.MsgInvoke, Serializer: 4, Flags: wire.FlagCompressed}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := connectRaw(t, d, "account")
			c.send(test.h, nil, c.request(call("ping")))
			c.expectClosed()
		})
	}
	for name, frame := range map[string][]byte{
		"bad version later": []byte("PYRO\x01\xf7"),
		"oversize later":    []byte("PYRO\x01\xf6\x04\x04\x00\x00\x00\x01\x40\x00\x00\x01" + strings.Repeat("\x00", 22) + "\x4d\xc5"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := connectRaw(t, d, "account")
			c.sendBytes(frame)
			c.expectClosed()
		})
	}
	t.Run("unparseable", func(t *testing.T) {
		t.Parallel()
		c := connectRaw(t, d, "account")
		c.send(invoke, nil, []byte{0xc1})
		m := c.receive()
		if e := c.parse(m).(*python.Exception); e.Class != python.ValueError {
			t.Errorf("got %v, want a ValueError", e)
		}
		if _, notExecuted := m.Annotation(wire.AnnotationNotExecuted); !notExecuted {
			t.Error("the answer does not say that nothing ran")
		}
		c.send(invoke, nil, c.value(4, []any{"account", "ping"}))
		if e := c.parse(c.receive()).(*python.Exception); e.Class != python.ValueError {
			t.Errorf("tuple of 2: got %v, want a ValueError", e)
		}
		c.expectOpen()
	})
	t.Run("blob", func(t *testing.T) {
		t.Parallel()
		c := connectRaw(t, d, "account")
		h := invoke
		h.Flags = wire.FlagKeepSerialized
		c.send(h, Annotations{"BLBI": []byte("x")}, c.request(call("ping")))
		c.expectException(python.ValueError, "annotation BLBI: core: marshal: offset 1: message ends too early")
		c.send(invoke, Annotations{"BLBI": []byte("stale")}, c.request(call("sum", 1, 2)))
		if m := c.receive(); c.parse(m) != int64(3) {
			t.Errorf("with a stale BLBI: got %v, want 3", c.parse(m))
		}
	})
	t.Run("oneway errors are silent", func(t *testing.T) {
		t.Parallel()
		c := connectRaw(t, d, "account")
		h := invoke
		h.Flags = wire.FlagOneway
		for _, r := range []python.Request{call("nope"), call("fail", "", "x"), call("panic", "x"), {Object: "nobody", Args: []any{}},
			pseudo("__getattr__", "nope"), pseudo("__getattr__", "owner"), call("deposit")} {
			c.send(h, nil, c.request(r))
		}
		c.send(h, nil, []byte{0xc1})
		c.expectOpen()
	})
	t.Run("a oneway method without the flag replies", func(t *testing.T) {
		t.Parallel()
		c := connectRaw(t, d, "account")
		c.send(invoke, nil, c.request(call("ping")))
		if m := c.receive(); m.Type != wire.MsgResult || c.parse(m) != nil {
			t.Errorf("got %+v", m)
		}
	})
	t.Run("oneway does not delay the next call", func(t *testing.T) {
		t.Parallel()
		c := connectRaw(t, d, "account")
		h := invoke
		h.Flags = wire.FlagOneway
		c.send(h, nil, c.request(call("block", "oneway")))
		within(t, account.entered)
		c.expectOpen()
		close(account.release)
	})
	t.Run("compressed request and correlation id", func(t *testing.T) {
		t.Parallel()
		c := connectRaw(t, d, "account")
		id := [16]byte{1, 2, 3}
		payload := compress(t, c.request(call("echo", strings.Repeat("x", 500))))
		c.send(wire.Header{Type: wire.MsgInvoke, Serializer: 4, Seq: 65535, Flags: wire.FlagCompressed | wire.FlagCorrelationID, CorrelationID: id}, nil, payload)
		m := c.receive()
		if m.CorrelationID != id || m.Seq != 65535 || c.parse(m) != strings.Repeat("x", 500) {
			t.Errorf("got %+v", m.Header)
		}
	})
	t.Run("correlation ids are made up", func(t *testing.T) {
		t.Parallel()
		c := connectRaw(t, d, "account")
		seen := map[[16]byte]bool{{}: true}
		for range 100 {
			c.send(invoke, nil, c.request(call("ping")))
			m := c.receive()
			if m.Flags&wire.FlagCorrelationID == 0 || seen[m.CorrelationID] || m.CorrelationID[6]>>4 != 4 || m.CorrelationID[8]>>6 != 2 {
				t.Fatalf("got flags %x, id %x, want a new UUID of version 4", m.Flags, m.CorrelationID)
			}
			seen[m.CorrelationID] = true
		}
	})
}

func TestBatch(t *testing.T) {
	t.Parallel()
	account, d, _ := serveAccount(t, DaemonOptions{}, ProxyOptions{})
	invoke := wire.Header{Type: wire.MsgInvoke, Serializer: 4, Seq: 1, Flags: wire.FlagBatch}
	batch := func(calls ...any) python.Request {
		return python.Request{Object: "account", Method: "<batch>", Args: calls}
	}
	one := func(method string, kwargs map[string]any, args ...any) any {
		if args == nil {
			args = []any{}
		}
		return []any{method, args, kwargs}
	}
	c := connectRaw(t, d, "account")

	c.send(invoke, nil, c.request(batch(one("sum", noKwargs, 1, 2), one("deposit", map[string]any{"amount": 5}, "b"), one("ping", nil))))
	m := c.receive()
	if got := c.parse(m).([]any); m.Flags != wire.FlagBatch|wire.FlagCorrelationID || len(got) != 3 || got[0] != int64(3) || got[1] != int64(5) || got[2] != nil {
		t.Errorf("got flags %x, %v", m.Flags, got)
	}
	c.send(invoke, nil, c.request(batch()))
	if got := c.parse(c.receive()).([]any); len(got) != 0 {
		t.Errorf("empty batch: got %v", got)
	}
	for _, failing := range []any{one("fail", noKwargs, "builtins.KeyError", "x"), one("panic", noKwargs, "x"), one("sum", noKwargs), []any{"sum", 5, noKwargs},
		[]any{"sum", []any{}, 5}} {
		c.send(invoke, nil, c.request(batch(one("deposit", noKwargs, "k", 1), failing, one("deposit", noKwargs, "never", 1))))
		m := c.receive()
		got, ok := c.parse(m).([]any)
		if !ok || len(got) != 2 || m.Flags&wire.FlagException != 0 {
			t.Fatalf("%v: got %v, want two results", failing, c.parse(m))
		}
		wrapper, ok := got[1].(python.ClassDict)
		if !ok || wrapper.Class != "Pyro5.core._ExceptionWrapper" {
			t.Fatalf("%v: got %v, want an _ExceptionWrapper", failing, got[1])
		}
		if e, ok := wrapper.Attrs["exception"].(*python.Exception); !ok || len(e.Traceback) == 0 {
			t.Errorf("%v: got %v, want an exception with traceback", failing, wrapper.Attrs)
		}
	}
	for _, r := range []python.Request{batch(one("deposit", noKwargs, "k", 1), one("nope", noKwargs)), batch(one("_x", noKwargs)), batch(5), batch([]any{"sum"}),
		batch([]any{1, []any{}, noKwargs}), batch(one("unsendable", noKwargs))} {
		c.send(invoke, nil, c.request(r))
		if m := c.receive(); m.Flags&wire.FlagException == 0 {
			t.Errorf("%v: got %v, want an exception for the whole batch", r, c.parse(m))
		}
	}
	// A oneway batch runs in the order of the connection and answers nothing.
	h := invoke
	h.Flags |= wire.FlagOneway
	c.send(h, nil, c.request(batch(one("deposit", noKwargs, "oneway", 1), one("nope", noKwargs))))
	c.send(invoke, nil, c.request(batch(one("deposit", noKwargs, "oneway", 1))))
	if got := c.parse(c.receive()).([]any); got[0] != int64(2) {
		t.Errorf("after a oneway batch: got %v, want 2", got)
	}
	account.mu.Lock()
	defer account.mu.Unlock()
	if account.balance["never"] != 0 {
		t.Error("a call behind the one that failed was run")
	}
}

// TestMaxConnections: clients beyond the limit are refused in Pyro's words.
func TestMaxConnections(t *testing.T) {
	t.Parallel()
	_, d, _ := serveAccount(t, DaemonOptions{MaxConnections: 2}, ProxyOptions{})
	first := connectRaw(t, d, "account")
	second := connectRaw(t, d, "account")
	third := dialRaw(t, d)
	third.send(wire.Header{Type: wire.MsgConnect, Serializer: 4, Seq: 5}, nil, third.value(4, map[string]any{"handshake": "hello", "object": "account"}))
	m := third.receive()
	if text := third.parse(m); m.Type != wire.MsgConnectFail || m.Serializer != (python.Marshal{}).ID() || m.Seq != 5 ||
		text != "no free workers, increase server threadpool size" {
		t.Errorf("got %+v: %v", m.Header, text)
	}
	if code, _ := m.Annotation("PCER"); string(code) != "too_many_connections" {
		t.Errorf("the refusal has the code %q", code)
	}
	third.expectClosed()
	garbage := dialRaw(t, d)
	garbage.sendBytes([]byte("GET / "))
	if m := garbage.receive(); garbage.parse(m) != "invalid data" {
		t.Errorf("got %v", garbage.parse(m))
	}
	first.nc.Close()
	eventually(t, func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return len(d.conns)-len(d.refusing) < 2
	})
	connectRaw(t, d, "account").expectOpen()
	second.expectOpen()
}

// A router takes a connection that is closed without a reply for a dead server, and gives up its running
// calls.  So clients that never send their handshakes must not keep a full server from replying to others.
func TestFullServerRepliesDespiteSilentClients(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, d, _ := serveInMemory(t, DaemonOptions{MaxConnections: 1})
		connectRaw(t, d, "account")
		oldest := dialRaw(t, d)
		for range 2 * maxRefusing {
			dialRaw(t, d)
		}
		synctest.Wait()
		began := time.Now()
		last := dialRaw(t, d)
		last.sendBytes(connectFrame(t))
		if m := last.receive(); m.Type != wire.MsgConnectFail {
			t.Errorf("got %+v, want a refusal", m.Header)
		}
		oldest.expectClosed()
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the oldest silent client stayed for %v, want it closed to make room", waited)
		}
	})
}

func TestHandshakeTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, d, _ := serveInMemory(t, DaemonOptions{HandshakeTimeout: 20 * time.Millisecond})
		silent := dialRaw(t, d)
		silent.expectClosed()
		slow := dialRaw(t, d)
		slow.sendBytes(connectFrame(t)[:50])
		slow.expectClosed()
		c := connectRaw(t, d, "account")
		dialRaw(t, d).expectClosed() // one that came later timed out
		c.expectOpen()               // the deadline was that of the handshake alone

		_, _, p := serveInMemory(t, DaemonOptions{
			HandshakeTimeout:  20 * time.Millisecond,
			ValidateHandshake: func(ctx context.Context, _ any) (any, error) { <-ctx.Done(); return "hello", nil },
		})
		if err := p.Ping(t.Context()); err == nil || !strings.Contains(err.Error(), "not accepted within 20ms") {
			t.Errorf("a check that takes too long: got %v", err)
		}
	})
}

func TestIdleTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		account, d, _ := serveInMemory(t, DaemonOptions{IdleTimeout: 30 * time.Millisecond})
		busy := connectRaw(t, d, "account")
		busy.send(wire.Header{Type: wire.MsgInvoke, Serializer: 4, Seq: 1}, nil, busy.request(python.Request{Object: "account", Method: "block", Args: []any{"x"}, Kwargs: noKwargs}))
		within(t, account.entered)
		connectRaw(t, d, "account").expectClosed() // takes longer than the busy one has been busy
		close(account.release)
		if m := busy.receive(); busy.parse(m) != "x" {
			t.Errorf("a call longer than the idle timeout: got %v", busy.parse(m))
		}
		busy.expectClosed()
	})
}

// TestValidateHandshake has both sides judge the other one's part of the handshake.
func TestValidateHandshake(t *testing.T) {
	t.Parallel()
	validate := func(ctx context.Context, handshake any) (any, error) {
		info := CallInfoFrom(ctx)
		switch handshake {
		case "panic":
			panic("boom")
		case "secret":
			AnnotateReply(ctx, "TEST", []byte(info.Object))
			return []any{"welcome", info.Peer != nil}, nil
		}
		return nil, python.SecurityError.New("wrong password")
	}
	records := make(logRecords, 100)
	opts := DaemonOptions{ValidateHandshake: validate, Logger: slog.New(records)}
	_, d, p := serveAccount(t, opts, ProxyOptions{Handshake: "secret", ValidateHandshake: func(v any) error {
		if list, ok := v.([]any); !ok || list[0] != "welcome" {
			return errors.New("unexpected welcome")
		}
		return nil
	}})
	if err := p.Call(t.Context(), "ping", nil); err != nil {
		t.Fatal(err)
	}
	for handshake, want := range map[string]string{"guess": "wrong password", "panic": "panic: boom"} {
		refused := NewProxy(d.URI("account"), ProxyOptions{Handshake: handshake})
		err := refused.Call(t.Context(), "ping", nil)
		if e, ok := errors.AsType[*TransportError](err); !ok || e.Written || e.Op != opHandshake || !strings.HasSuffix(e.Err.Error(), "rejected: "+want) {
			t.Errorf("%s: got %v, want a refusal with %q", handshake, err, want)
		}
		refused.Close()
	}
	logged := []string{within(t, records), within(t, records), within(t, records)}
	slices.Sort(logged)
	if want := []string{"client refused", "client refused", "panic in a method"}; !slices.Equal(logged, want) {
		t.Errorf("logged: got %q, want %q", logged, want)
	}
	picky := NewProxy(d.URI("account"), ProxyOptions{Handshake: "secret", ValidateHandshake: func(any) error { return io.ErrNoProgress }})
	defer picky.Close()
	if err := picky.Ping(t.Context()); !errors.Is(err, io.ErrNoProgress) {
		t.Errorf("got %v, want the validator's error", err)
	}
}

// TestClientLimits: what one client may have is counted for its name, wherever it comes from, and
// not for others.
func TestClientLimits(t *testing.T) {
	t.Parallel()
	inBubble(t, DaemonOptions{
		MaxConnectionsPerClient: 1, MaxRate: 10,
		ValidateHandshake: nameClients,
	}, func(t *testing.T, ln *pipeListener, _ *account, uri python.URI) {
		client := func(name string) *Proxy {
			p := NewProxy(uri, ProxyOptions{Dial: ln.dial, Handshake: name, SilenceTimeout: time.Second})
			t.Cleanup(func() { p.Close() })
			return p
		}
		joe := client("joe")
		for name, p := range map[string]*Proxy{"joe": joe, "ann": client("ann")} {
			if err := p.Ping(t.Context()); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		again := client("joe")
		if err := again.Ping(t.Context()); err == nil || !strings.Contains(err.Error(), "no free workers") {
			t.Errorf("joe for the second time: got %v, want a refusal", err)
		}
		// Calls beyond the rate wait, and the connection outlives that.
		start := time.Now()
		var calls sync.WaitGroup
		for range 60 {
			calls.Go(func() {
				if err := joe.Call(t.Context(), "sum", nil, 1, 2); err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		if err := joe.Call(t.Context(), "sum", nil, 1, 2); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took < 4*time.Second || took > 7*time.Second {
			t.Errorf("60 calls took %v at 10 a second, with 10 that were saved up; want about 5 s", took)
		}
	})
}
