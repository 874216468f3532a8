package broker

import (
	"context"
	"log/slog"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Cluster is what a [Broker] needs from its node. *cluster.Node and [Standalone] implement it.
type Cluster interface {
	// ID returns the id of this node, and IsLeader reports whether it is the leader.
	ID() string
	IsLeader() bool
	// LocalView returns this node's state, which may be stale. View is a linearizable read.
	// LeaseView is a cheaper one that relies on the leader's lease, and so on bounded clock drift.
	LocalView() *fsm.View
	View(ctx context.Context) (*fsm.View, error)
	LeaseView(ctx context.Context) (*fsm.View, error)
	// Apply commits a command to the log, and returns its result.
	Apply(ctx context.Context, c fsm.Command) (fsm.Result, error)
	// ReadEvents returns about maxBytes of the events that a durable topic has in LocalView,
	// starting at the offset from, or at the oldest if that has been dropped. It returns at least
	// one if there is one.
	ReadEvents(ctx context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error)
	// LeaderAddress returns the leader's address for clients. It is empty if this node is the
	// leader, or knows none.
	LeaderAddress() string
	// Send passes a message to [Broker.Message] on another node, and returns the reply.
	Send(ctx context.Context, node string, body []byte) ([]byte, error)
}

// host is the state that all parts of a broker share. Broker.Run sets cluster, self and ctx before
// started is closed.
type host struct {
	id      protocol.PublisherID // this incarnation of the node
	log     *slog.Logger
	auth    *authorizer
	cluster Cluster
	self    string // id of the node
	ctx     context.Context
	wg      sync.WaitGroup // goroutines that end with ctx
	started chan struct{}  // closed when all callbacks are loaded
	probers probers
	counters
}

// isRunning reports whether the broker has loaded all subscribers and has not stopped.
func (h *host) isRunning() bool {
	select {
	case <-h.started:
		return h.ctx.Err() == nil
	default:
		return false
	}
}

// errNotRunning returns the exception that makes a client fail over.  A method checks its caller's permission
// first, because a starting node holds calls back in that check until the broker runs.
func errNotRunning() error {
	return python.ConnectionClosedError.New("the event server of this node does not run")
}
