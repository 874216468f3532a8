// Package fakenet is an in-memory network on which the tests of the event client and of the broker
// run in virtual time.
package fakenet

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// Net is a network of event servers. It is safe for concurrent use.
type Net struct {
	t      testing.TB
	Daemon core.DaemonOptions // for later calls of Serve

	mu    sync.Mutex // guards nodes
	nodes map[string]*Node
}

// New returns an empty network, whose servers stop when the test ends.
func New(t testing.TB) *Net { return &Net{t: t, nodes: map[string]*Node{}} }

// Dial is for [core.ProxyOptions]. It refuses an address that nobody serves.
func (f *Net) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	n := f.Node(address)
	if n == nil {
		return nil, errors.New("connection refused")
	}
	client, server := net.Pipe()
	select {
	case n.conns <- server:
		return client, nil
	case <-n.closed:
		return nil, errors.New("connection refused")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Node is a server, and the [net.Listener] of its daemon.
type Node struct {
	address string
	conns   chan net.Conn
	closed  chan struct{}
	once    sync.Once
	Daemon  *core.Daemon
	Cut     func() // ends it and its connections; methods that run go on until they see that
}

func (n *Node) Accept() (net.Conn, error) {
	select {
	case conn := <-n.conns:
		return conn, nil
	case <-n.closed:
		return nil, io.EOF
	}
}

func (n *Node) Close() error {
	n.once.Do(func() { close(n.closed) })
	return nil
}

func (n *Node) Addr() net.Addr { return n }

func (n *Node) Network() string { return "tcp" }

func (n *Node) String() string { return n.address }

// Serve starts a daemon at host:port, with s as its event service.
func (f *Net) Serve(address string, s *expose.Servant) *Node {
	f.t.Helper()
	n := &Node{address: address, conns: make(chan net.Conn), closed: make(chan struct{})}
	d, err := core.NewDaemon(n, f.Daemon)
	if err != nil {
		f.t.Fatal(err)
	}
	if _, err := d.Register(protocol.ObjectID, s, expose.Options{}); err != nil {
		f.t.Fatal(err)
	}
	f.mu.Lock()
	f.nodes[address] = n
	f.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.Serve(context.WithoutCancel(f.t.Context()))
	}()
	n.Daemon, n.Cut = d, func() { d.Close() }
	f.t.Cleanup(func() { d.Close(); <-done })
	return n
}

// Node returns the server at an address, or nil.
func (f *Net) Node(address string) *Node {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nodes[address]
}
