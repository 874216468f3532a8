package stalls

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

// client has connections of its own.  It is safe for concurrent use.
type client interface {
	call(call) result
	close() error
}

// silenceTimeout is the longest that leaves the kernel's timeout at its minimum.  With the default
// of a group proxy, a server on a busy machine would count as dead.
const silenceTimeout = 10 * time.Second

type goClient struct {
	proxy interface {
		core.Caller
		core.Invoker
	}
}

// goClients returns a function that makes a new Go client.
func goClients(t *testing.T, n *network, kind clientKind, name string, servers []server) func() client {
	opts := core.ProxyOptions{TLS: n.clientTLS, Plain: kind == goPlain, SilenceTimeout: silenceTimeout}
	if kind == goRouted {
		uri := parseURI(t, "PYRO:"+name+"@"+n.node)
		return func() client { return goClient{core.NewProxy(uri, opts)} }
	}
	var members []python.URI
	for _, s := range servers {
		members = append(members, s.uri())
	}
	return func() client {
		return goClient{failover.New(name, failover.Static(members...), failover.Options{Proxy: opts, SilenceTimeout: silenceTimeout})}
	}
}

func (g goClient) call(c call) result {
	deadline := c.timeout
	if c.isCancelled {
		deadline = generous
	}
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	if c.isCancelled {
		defer time.AfterFunc(c.timeout, cancel).Stop()
	}
	data := dataOf(c.id, c.size)
	// A caller may reuse its memory once the call has returned, even if the request is still unsent.
	defer clear(data)
	reply, err := g.send(ctx, c, data)
	switch {
	case core.OutcomeOf(err) == core.CallException && errors.Is(err, python.ConnectionClosedError):
		// The router reports an unknown outcome with this exception.
		return result{unknown, err.Error()}
	case err != nil:
		return result{outcome(core.OutcomeOf(err).String()), err.Error()}
	case c.method != oneway && !bytes.Equal(reply, data):
		return result{outcome: wrongResult}
	}
	return result{outcome: accepted}
}

func (g goClient) send(ctx context.Context, c call, data []byte) (reply []byte, err error) {
	if !c.isGenerated {
		err = g.proxy.Call(ctx, string(c.method), &reply, c.id, data, markOf(data))
		return reply, err
	}
	v := core.NewInvocation(string(c.method))
	defer v.Free()
	v.Args.Int(c.id)
	v.Args.Bytes(data)
	v.Args.Int(markOf(data))
	if c.method == oneway {
		v.Oneway()
		return nil, g.proxy.Invoke(ctx, v)
	}
	if err := g.proxy.Invoke(ctx, v); err != nil {
		return nil, err
	}
	reply = v.Result.Bytes()
	return reply, v.Result.Err()
}

func (g goClient) close() error { return g.proxy.Close() }

// pythonClient is one of the clients in a process of testdata/clients.py.
type pythonClient struct {
	t       *testing.T
	control *core.Proxy
	number  int64
}

// pythonClients returns a function that makes a new Python client.
func pythonClients(t *testing.T, n *network, kind clientKind, name string) func() client {
	control := n.startPython(t, "clients.py", string(kind), name)
	var last atomic.Int64
	return func() client {
		p := pythonClient{t, control, last.Add(1)}
		if err := control.Call(bounded(t), "connect", nil, p.number); err != nil {
			t.Errorf("making a client: %v", err)
		}
		return p
	}
}

func (p pythonClient) call(c call) result {
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout+generous)
	defer cancel()
	var reply []string
	err := p.control.Call(ctx, "call", &reply, p.number, string(c.method), c.id, c.size, c.timeout.Seconds(), c.isCancelled)
	if err != nil {
		p.t.Errorf("%v: %v", c, err)
		return result{unknown, err.Error()}
	}
	return result{outcome(reply[0]), reply[1]}
}

func (p pythonClient) close() error { return p.control.Call(bounded(p.t), "close", nil, p.number) }
