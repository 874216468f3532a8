// Package fakenet runs event servers on a simulated network, for the tests of the event client and
// of the broker.
package fakenet

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
)

// Net is a network of event servers. It is safe for concurrent use.
type Net struct {
	t       testing.TB
	network *simnet.Network
	Daemon  core.DaemonOptions // options for later calls of Serve

	mu    sync.Mutex // guards nodes
	nodes map[string]*Node
}

// New returns an empty network, whose servers stop when the test ends.
func New(t testing.TB) *Net {
	return &Net{t: t, network: simnet.NewUnbuffered(), nodes: map[string]*Node{}}
}

// Dial is for [core.ProxyOptions]. It refuses an address that nobody serves.
func (f *Net) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	return f.network.Start("client").Dial(ctx, "tcp", address)
}

// Node is a server.
type Node struct {
	Daemon *core.Daemon
	Cut    func() // closes the daemon and its connections; running methods continue until they notice
}

// Serve starts a daemon at host:port, with s as its event service.
func (f *Net) Serve(address string, s *expose.Servant) *Node {
	f.t.Helper()
	host, _, _ := net.SplitHostPort(address)
	ln, err := f.network.Start(host).Listen(f.t.Context(), address)
	if err != nil {
		f.t.Fatal(err)
	}
	d, err := core.NewDaemon(ln, f.Daemon)
	if err != nil {
		f.t.Fatal(err)
	}
	if _, err := d.Register(protocol.ObjectID, s, expose.Options{}); err != nil {
		f.t.Fatal(err)
	}
	n := &Node{Daemon: d, Cut: func() { d.Close() }}
	f.mu.Lock()
	f.nodes[address] = n
	f.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.Serve(context.WithoutCancel(f.t.Context()))
	}()
	f.t.Cleanup(func() { d.Close(); <-done })
	return n
}

// Node returns the server at an address, or nil.
func (f *Net) Node(address string) *Node {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nodes[address]
}
