package servertest

import (
	"context"
	"errors"
	"sync/atomic"

	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/server"
)

// Node is one node of a [Cluster].  It keeps its addresses and its data across restarts.
type Node struct {
	cluster *Cluster
	cfg     server.Config
	latest  atomic.Pointer[run] // nil until the first start
}

// run is one life of a node, from a start to a stop.
type run struct {
	server   *server.Node
	cancel   context.CancelFunc
	stopping atomic.Bool   // Stop was called
	done     chan struct{} // closed when Run has returned
}

// Name returns the node's name.
func (n *Node) Name() string { return n.cfg.Name }

// Addr returns the host:port for Pyro clients.
func (n *Node) Addr() string { return n.Server().Addr() }

// HTTPAddr returns the host:port for health checks, metrics, the web UI and the gateway.
func (n *Node) HTTPAddr() string { return n.Server().HTTPAddr() }

// Server returns the underlying node.  Each restart replaces it.
func (n *Node) Server() *server.Node { return n.latest.Load().server }

// Running reports whether the node is running.
func (n *Node) Running() bool {
	select {
	case <-n.latest.Load().done:
		return false
	default:
		return true
	}
}

// leads reports whether the node is the leader and is ready.  A deposed leader notices that during the
// readiness check.
func (n *Node) leads(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // a drained leader never becomes ready
	defer cancel()
	s := n.Server()
	return s.IsLeader() && s.Ready(ctx) == nil && s.IsLeader()
}

// Stop shuts the node down gracefully, as SIGTERM does: it drains its calls and transfers leadership.
// It does nothing if the node is not running.
func (n *Node) Stop() {
	r := n.latest.Load()
	r.stopping.Store(true)
	r.cancel()
	<-r.done
}

// Kill stops the node abruptly, like a crash: connections are cut, and if it was the leader the others
// have to elect a new one.  It does nothing if the node is not running.
func (n *Node) Kill() {
	if r := n.latest.Load(); r != nil {
		r.server.Close()
		n.Stop()
	}
}

// Restart starts the node again, after a graceful stop if it is running.  If a quorum of the nodes is
// running then, it waits until all of them are ready.
func (n *Node) Restart() {
	n.cluster.t.Helper()
	n.Stop()
	n.start()
	if n.cluster.hasQuorum() {
		n.cluster.waitReady()
	}
}

// start returns when the node accepts clients.
func (n *Node) start() {
	t := n.cluster.t
	t.Helper()
	cfg := n.cfg
	serving := make(chan struct{})
	cfg.OnStateChange = func(state server.State, reason error) {
		if state == server.StateServing {
			close(serving)
		}
		if n.cfg.OnStateChange != nil {
			n.cfg.OnStateChange(state, reason)
		}
	}
	s, err := server.New(cfg)
	if err != nil {
		t.Fatalf("servertest: start %s: %v", n.Name(), err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &run{server: s, cancel: cancel, done: make(chan struct{})}
	n.latest.Store(r)
	go func() {
		defer close(r.done)
		// A test may remove a node from the cluster on purpose.
		if err := s.Run(ctx); err != nil && !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("servertest: %s: %v", n.Name(), err)
		}
	}()
	select {
	case <-serving:
	case <-r.done:
		t.Fatalf("servertest: %s did not start", n.Name())
	}
}
