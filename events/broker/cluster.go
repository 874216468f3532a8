package broker

import (
	"context"
	"log/slog"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// Cluster is what a [Broker] needs of the node that it belongs to; *cluster.Node has it.
type Cluster interface {
	ID() string
	IsLeader() bool
	// LocalView is the state as this node knows it, View one that has all that was acknowledged
	// before. LeaseView is View for less, as long as the nodes' clocks run at about the same speed.
	LocalView() *fsm.View
	View(ctx context.Context) (*fsm.View, error)
	LeaseView(ctx context.Context) (*fsm.View, error)
	Apply(ctx context.Context, c fsm.Command) (fsm.Result, error)
	// ReadEvents returns events of a durable topic as LocalView has it, from a number on: at least
	// one if there is one, and about maxBytes. It begins with the oldest if from is gone.
	ReadEvents(ctx context.Context, topic string, from uint64, maxBytes int) ([]fsm.Event, error)
	// LeaderAddress is where clients reach the node that leads: empty if this node does, or if none
	// is known.
	LeaderAddress() string
	// Send has a message handled by the [Broker.Message] of another node.
	Send(ctx context.Context, node string, body []byte) ([]byte, error)
}

// host is what all parts of a broker need of each other and of their node. Broker.Run sets cluster,
// self and ctx before it closes started.
type host struct {
	id      protocol.PublisherID // of this run of the node
	log     *slog.Logger
	auth    *authorizer
	cluster Cluster
	self    string // id of the node
	ctx     context.Context
	wg      sync.WaitGroup // goroutines that end with ctx
	started chan struct{}  // closed when the node knows all callbacks
	counters
}

// isRunning reports whether the node knows all subscribers and has not ended.
func (h *host) isRunning() bool {
	select {
	case <-h.started:
		return h.ctx.Err() == nil
	default:
		return false
	}
}

// errNotRunning makes a client try another node.
func errNotRunning() error {
	return python.ConnectionClosedError.New("the event server of this node does not run")
}
