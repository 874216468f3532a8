package naming

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// node is a name server on a port of its own.
type node struct {
	*core.Daemon
	names   *nameserver.Server
	address string
	stopped chan struct{}
}

// startNode serves a store; the test's end stops it.
func startNode(t *testing.T, s nameserver.Store) *node {
	t.Helper()
	return startFollower(t, s, nil)
}

// startFollower is startNode with [ServerOptions].Leader.
func startFollower(t *testing.T, s nameserver.Store, leader func() string) *node {
	t.Helper()
	d := namingtest.Listen(t, core.DaemonOptions{})
	server := nameserver.NewServer(s, nameserver.ServerOptions{URI: d.URI(ObjectID), Events: d.URI(EventsID), Leader: leader})
	if _, err := d.Register(ObjectID, server.Servant(), expose.Options{}); err != nil {
		t.Fatal(err)
	}
	n := &node{Daemon: d, names: server, address: d.Addr().String(), stopped: make(chan struct{})}
	namingtest.Serve(t, d, n.stopped)
	return n
}

// kill stops the node at once and returns when nothing of it is left.
func (n *node) kill() {
	n.Daemon.Close()
	<-n.stopped
}

func newClient(t *testing.T, opts ClientOptions, nodes ...string) *Client {
	t.Helper()
	c, err := NewClient(nodes, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// lossyProxy is a TCP proxy that can lose replies: the request arrives, and instead of its result the
// connection ends.
type lossyProxy struct {
	address string
	lose    atomic.Int32 // how many of the next results
	lost    atomic.Int32
}

const (
	headerBytes = 40
	typeOffset  = 6
	typeResult  = 5
)

func startLossyProxy(t *testing.T, to string) *lossyProxy {
	t.Helper()
	ln, err := net.Listen("tcp", testport.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	c := &lossyProxy{address: ln.Addr().String()}
	var work sync.WaitGroup
	work.Go(func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", to)
			if err != nil {
				client.Close()
				continue
			}
			closeBoth := func() { client.Close(); server.Close() }
			stop := context.AfterFunc(t.Context(), closeBoth)
			work.Go(func() { io.Copy(server, client); closeBoth() })
			work.Go(func() { c.replies(client, server); closeBoth(); stop() })
		}
	})
	t.Cleanup(func() { ln.Close(); work.Wait() })
	return c
}

func (c *lossyProxy) replies(client io.Writer, server io.Reader) {
	header := make([]byte, headerBytes)
	for {
		if _, err := io.ReadFull(server, header); err != nil {
			return
		}
		body := make([]byte, binary.BigEndian.Uint32(header[12:])+binary.BigEndian.Uint32(header[16:]))
		if _, err := io.ReadFull(server, body); err != nil {
			return
		}
		if header[typeOffset] == typeResult && c.lose.Add(-1) >= 0 {
			c.lost.Add(1)
			return
		}
		if _, err := client.Write(append(header, body...)); err != nil {
			return
		}
	}
}

const (
	uriA = "PYRO:a@h1:1"
	uriB = "PYRO:b@h2:2"
	uriC = "PYRO:c@h3:3"
)

var (
	serializers = []string{"serpent", "marshal", "json", "msgpack"}
	uri         = namingtest.URI
)

func newFakeStore() *namingtest.Store { return namingtest.NewStore(nameserver.Prepare) }
