package pipeline

import (
	"bytes"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/once"
)

type counter struct{ n int }

func (c *counter) Add() int     { c.n++; return c.n }
func (*counter) Echo(v any) any { return v }

func dialCounter(t *testing.T) *Conn {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d, err := core.NewDaemon(l, core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	uri, err := d.Register("counter", new(counter), expose.Options{Contracts: map[string]expose.Contract{"add": expose.Once}})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error)
	go func() { served <- d.Serve(t.Context()) }()
	t.Cleanup(func() { d.Close(); <-served })
	c, err := Dial(t.Context(), uri, core.ProxyOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// wantResults sends requests at once, and compares their results.
func wantResults(t *testing.T, c *Conn, requests []*Request, want ...any) {
	t.Helper()
	sent := make(chan error, 1)
	go func() { sent <- c.Send(requests...) }()
	for i := range want {
		reply, err := c.Receive()
		if err != nil {
			t.Fatal(err)
		}
		if got, err := reply.Value(); err != nil || !reflect.DeepEqual(got, want[i]) {
			t.Errorf("result %d: got %.40v, %v, want %.40v", i, got, err, want[i])
		}
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}
}

// A result becomes an argument as it is: its references keep their targets, and a large one stays in
// its place among other requests.
func TestPassTo(t *testing.T) {
	t.Parallel()
	large := bytes.Repeat([]byte("x"), 3*wire.FlushBytes)
	encoded, err := python.Marshal{}.AppendValue(nil, large)
	if err != nil {
		t.Fatal(err)
	}
	var requests []*Request
	withReference := []byte("\xdb\x02\x00\x00\x00\xda\x03joer\x01\x00\x00\x00") // marshal.dumps(["joe", "joe"])
	for _, payload := range [][]byte{withReference, encoded, withReference} {
		reply, err := ParseReply(message(t, wire.Header{Type: wire.MsgResult, Serializer: python.Marshal{}.ID()}, nil, payload))
		if err != nil {
			t.Fatal(err)
		}
		r, err := reply.PassTo("echo")
		if err != nil {
			t.Fatal(err)
		}
		requests = append(requests, r)
	}
	c := dialCounter(t)
	wantResults(t, c, requests, []any{"joe", "joe"}, large, []any{"joe", "joe"})
	if kept := cap(c.wire.Body); kept >= len(large) {
		t.Errorf("the connection keeps a buffer of %d bytes", kept)
	}
}

// A request runs each time that it is sent, also at a server that would know its key.
func TestKeyedRequestRunsAgain(t *testing.T) {
	t.Parallel()
	s := python.Marshal{}
	payload, err := s.AppendRequest(nil, python.Request{Object: "counter", Method: "add", Kwargs: map[string]any{}})
	if err != nil {
		t.Fatal(err)
	}
	key := bytes.Repeat([]byte{1}, 32)
	keyed, err := Annotate(message(t, wire.Header{Type: wire.MsgInvoke, Serializer: s.ID()}, nil, payload), once.Annotation, key)
	if err != nil {
		t.Fatal(err)
	}
	r, err := ParseRequest(keyed)
	if err != nil {
		t.Fatal(err)
	}
	wantResults(t, dialCounter(t), []*Request{r, r}, int64(1), int64(2))
	if got, _ := r.Annotation(once.Annotation); !bytes.Equal(got, key) {
		t.Errorf("the request has the key %x, want %x", got, key)
	}
}

// busyNeighbours is a socket whose writes are slow: meanwhile other connections fill every pooled
// buffer with their own messages.
type busyNeighbours struct{ net.Conn }

func (c busyNeighbours) Write(b []byte) (int, error) {
	for buffer := bufpool.GetLarge(0); buffer != nil; buffer = bufpool.GetLarge(0) {
		clear(buffer[:cap(buffer)])
	}
	return c.Conn.Write(b)
}

// A large request makes the buffer large, and the small one behind it is written from that buffer.
func TestSendKeepsItsBufferUntilWritten(t *testing.T) {
	t.Parallel()
	c := dialCounter(t)
	c.wire.Socket = busyNeighbours{c.wire.Socket}
	large := strings.Repeat("x", 3*wire.FlushBytes)
	var requests []*Request
	for _, text := range []string{large, "small"} {
		request, err := NewRequest("echo", text)
		if err != nil {
			t.Fatal(err)
		}
		requests = append(requests, request)
	}
	wantResults(t, c, requests, large, "small")
}

// The service time concerns only this hop, so it must reach neither the log nor the caller.
func TestServiceTimeOfHeldReply(t *testing.T) {
	t.Parallel()
	result := wire.Header{Type: wire.MsgResult, Serializer: python.Marshal{}.ID()}
	plain := message(t, result, nil, []byte("N"))
	held := message(t, result, map[string][]byte{annotationServiceTime: {0, 0, 1, 0}}, []byte("N"))
	near, far := net.Pipe()
	defer near.Close()
	go far.Write(append(held, plain...))
	c := &Conn{wire: wire.New(near, wire.MaxSendBytes), holdsReplies: true}
	for _, want := range []time.Duration{256 * time.Microsecond, 0} {
		reply, err := c.Receive()
		if err != nil {
			t.Fatal(err)
		}
		if reply.ServiceTime != want || !bytes.Equal(reply.Message, plain) {
			t.Errorf("got %v and %q, want %v and %q", reply.ServiceTime, reply.Message, want, plain)
		}
	}
}
