package events

import (
	"context"
	"slices"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/fakenet"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// fakeNet is an in-memory network with event servers whose replies the test scripts.
type fakeNet struct {
	*fakenet.Net
	t testing.TB
}

func newFakeNet(t testing.TB) *fakeNet { return &fakeNet{fakenet.New(t), t} }

// client returns one that reaches these nodes, whether they are there or not.
func (f *fakeNet) client(nodes ...string) *Client {
	f.t.Helper()
	c, err := NewClient(nodes, ClientOptions{Proxy: core.ProxyOptions{Dial: f.Dial}})
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { c.Close() })
	return c
}

// fakeMethods are what an event server does; those that are nil succeed and do nothing.
type fakeMethods struct {
	publish func(ctx context.Context, first int64, events []protocol.Submission) error
	open    func(ctx context.Context) (id string, err error)
	read    func(ctx context.Context, id string) []byte
	close   func(id string)
	topics  func(ctx context.Context) (any, error)
}

// serve starts an event server at host:port.
func (f *fakeNet) serve(address string, m fakeMethods) *fakenet.Node {
	return f.Serve(address, m.servant())
}

func (m fakeMethods) servant() *expose.Servant {
	s := &expose.Servant{Class: "Fake"}
	add := func(name string, params []string, f func(ctx context.Context, args []any) (any, error)) {
		method := expose.Method{Name: name, Func: f}
		for _, p := range params {
			method.Params = append(method.Params, expose.Param{Name: p})
		}
		s.Methods = append(s.Methods, method)
	}
	add("publish_events", []string{"publisher", "first", "events"}, func(ctx context.Context, args []any) (any, error) {
		if m.publish == nil {
			return nil, nil
		}
		events, err := protocol.ParseSubmissions(slices.Clone(args[2].([]byte)))
		if err != nil {
			return nil, python.ValueError.New("%v", err)
		}
		return nil, m.publish(ctx, args[1].(int64), events)
	})
	add("open_stream", []string{"options"}, func(ctx context.Context, _ []any) (any, error) {
		if m.open == nil {
			return "id", nil
		}
		return m.open(ctx)
	})
	add("read_stream", []string{"stream", "wait"}, func(ctx context.Context, args []any) (any, error) {
		if m.read == nil {
			deadline.Sleep(ctx, readWait)
			return protocol.AppendBatchHeader(nil, protocol.StreamOpen, 0, ""), nil
		}
		return m.read(ctx, args[0].(string)), nil
	})
	add("close_stream", []string{"stream"}, func(_ context.Context, args []any) (any, error) {
		if m.close != nil {
			m.close(args[0].(string))
		}
		return nil, nil
	})
	add("topics", nil, func(ctx context.Context, _ []any) (any, error) {
		if m.topics == nil {
			return []any{}, nil
		}
		return m.topics(ctx)
	})
	return s
}

// errNotRunning is the reply of a node that is starting or stopping.
func errNotRunning() error {
	return python.ConnectionClosedError.New("the event server of this node does not run")
}
