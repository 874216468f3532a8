package core

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// failingForwarder answers each request with an error.
type failingForwarder struct{}

func (failingForwarder) Forward(context.Context, *Forwarded) error { return errors.New("passed on") }
func (failingForwarder) Close() error                              { return nil }

// A client without metadata sends PING together with the call that tells its object.  Both are
// answered.
func TestStrayClientLosesNoReply(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{Forward: func(context.Context, *Visitor) (Forwarder, error) { return failingForwarder{}, nil }})
	nc, err := net.Dial("tcp", d.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(time.Minute))
	w := wire.New(nc, 1<<20)
	w.Pyro4 = &wire.Pyro4{}
	s, _ := python.Pyro4SerializerByName("json")
	hello, err1 := s.AppendValue(nil, map[string]any{"handshake": "hello"})
	call, err2 := s.AppendRequest(nil, python.Request{Object: "elsewhere", Method: "m", Args: []any{}, Kwargs: noKwargs})
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	var out []byte
	for _, m := range []wire.Message{
		{Type: wire.MsgConnect, Serializer: s.ID(), Payload: hello},
		{Type: wire.MsgPing, Serializer: s.ID(), Seq: 1, Payload: []byte("ping")},
		{Type: wire.MsgInvoke, Serializer: s.ID(), Seq: 2, Payload: call},
	} {
		start := len(out)
		if out, err = wire.AppendMessage(out, m.Header, nil, m.Payload); err == nil {
			out, err = w.Pyro4.Translate(out, start)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := nc.Write(out); err != nil {
		t.Fatal(err)
	}
	for seq, want := range []wire.Header{{Type: wire.MsgConnectOK}, {Type: wire.MsgPing}, {Type: wire.MsgResult}} {
		if m, err := w.ReadMessage(); err != nil || m.Type != want.Type || int(m.Seq) != seq {
			t.Fatalf("got a message of type %d with number %d, %v, want type %d with %d", m.Type, m.Seq, err, want.Type, seq)
		}
	}
}
