// Package servertest runs a real cluster inside a test: complete nodes with Raft over TCP, on free
// loopback ports and with temporary data directories.
//
//	func TestFailover(t *testing.T) {
//		c := servertest.Start(t, 3)
//		names := c.Client()
//		// Register something.
//		c.Leader().Kill()
//		// Look it up.
//	}
//
// Programs in other languages, such as stock Pyro5 clients, connect to [Cluster.Addrs].
//
// Every function fails the test instead of returning an error, so call them from the test's own
// goroutine.  The nodes use real sockets and real time, and do not work inside testing/synctest.
package servertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/node/support"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server"
)

const host = "127.0.0.1"

func address(port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// timeout bounds each wait.  They take well under a second, except on an overloaded machine.
const timeout = 2 * time.Minute

// Cluster is a set of nodes that belongs to one test.
type Cluster struct {
	t     testing.TB
	nodes []*Node
}

// Start starts a cluster of n nodes, and returns when all are ready.  The cluster stops when the test
// ends.  If the test has failed, the end of the nodes' log is added to its output.
//
// The nodes are named node1, node2 and so on.  They use [cluster.ProfileLAN] for fast failover, and
// have an HTTP port with the gateway.  Each configure function may change the configuration of
// node i, counted from 0, before its first start.
func Start(t testing.TB, n int, configure ...func(i int, cfg *server.Config)) *Cluster {
	t.Helper()
	if n < 1 {
		t.Fatalf("servertest: a cluster of %d nodes: want at least 1", n)
	}
	c := &Cluster{t: t}
	dir, log := t.TempDir(), new(support.Tail)
	configs := make([]server.Config, n)
	var peers []string
	for i := range configs {
		name := fmt.Sprintf("node%d", i+1)
		configs[i] = server.Config{
			DataDir: filepath.Join(dir, name), Name: name, Expect: n, Profile: cluster.ProfileLAN,
			Host: host, Port: testport.Reserve(t), RaftPort: testport.Reserve(t),
			HTTP:   &server.HTTPConfig{Port: testport.Reserve(t), Gateway: &gateway.Options{}},
			Logger: slog.New(slog.NewTextHandler(log, nil)), Support: server.SupportInfo{Log: log.Bytes},
		}
		peers = append(peers, address(configs[i].RaftPort))
	}
	// This runs before the directory is removed and the ports are released.
	t.Cleanup(func() {
		c.close()
		if text := log.Bytes(); t.Failed() && len(text) > 0 {
			t.Logf("servertest: log of the nodes:\n%s", text[max(0, len(text)-maxLogBytes):])
		}
	})
	for i, cfg := range configs {
		cfg.Join = slices.Clone(peers)
		for _, f := range configure {
			f(i, &cfg)
		}
		c.nodes = append(c.nodes, &Node{cluster: c, cfg: cfg})
	}
	for _, node := range c.nodes {
		node.start()
	}
	c.waitReady() // each node has published its address
	c.waitReady() // each node has applied the others' addresses
	return c
}

// maxLogBytes is how much of the log a failed test shows.
const maxLogBytes = 32 << 10

// Nodes returns all nodes, running or not, in the order of their names.
func (c *Cluster) Nodes() []*Node { return slices.Clone(c.nodes) }

// Addrs returns the host:port for Pyro clients of each node, running or not.
func (c *Cluster) Addrs() []string {
	addrs := make([]string, len(c.nodes))
	for i, n := range c.nodes {
		addrs[i] = n.Addr()
	}
	return addrs
}

// Client returns a new name server client for all nodes, which is closed when the test ends.  It has
// a generous timeout and no credentials.  For other options, pass [Cluster.Addrs] to
// [naming.NewClient].
func (c *Cluster) Client() *naming.Client {
	c.t.Helper()
	client, err := naming.NewClient(c.Addrs(), naming.ClientOptions{Timeout: timeout})
	if err != nil {
		c.t.Fatalf("servertest: %v", err)
	}
	c.t.Cleanup(func() { client.Close() })
	return client
}

// Leader waits until a node is the leader and is ready, and returns it.  It fails the test at once if too
// few nodes are running for a quorum.
func (c *Cluster) Leader() *Node {
	c.t.Helper()
	if !c.hasQuorum() {
		c.t.Fatalf("servertest: no leader: only %d of %d nodes are running", len(c.running()), len(c.nodes))
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for ok := true; ok; ok = deadline.Sleep(ctx, 5*time.Millisecond) {
		for _, n := range c.running() {
			if n.leads(ctx) {
				return n
			}
		}
	}
	c.t.Fatalf("servertest: no leader after %v", timeout)
	return nil
}

func (c *Cluster) running() []*Node {
	return slices.DeleteFunc(c.Nodes(), func(n *Node) bool { return !n.Running() })
}

func (c *Cluster) hasQuorum() bool { return len(c.running()) > len(c.nodes)/2 }

// waitReady waits for all running nodes.  They are awaited together, so that a node that fails to
// start is reported at once, and not the others that wait for it.
func (c *Cluster) waitReady() {
	c.t.Helper()
	timed, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	ctx, fail := context.WithCancel(timed)
	defer fail()
	var waiting sync.WaitGroup
	errs := make([]error, len(c.nodes))
	for i, n := range c.running() {
		waiting.Go(func() {
			if err := n.Server().Ready(ctx); err != nil && !errors.Is(err, context.Canceled) && !n.latest.Load().stopping.Load() {
				errs[i] = fmt.Errorf("%s: %w", n.Name(), err)
				fail()
			}
		})
	}
	waiting.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatalf("servertest: %v", err)
	}
}

// close kills all nodes.  A graceful shutdown would only pass the leadership around.
func (c *Cluster) close() {
	var closing sync.WaitGroup
	for _, n := range c.nodes {
		closing.Go(n.Kill)
	}
	closing.Wait()
}
