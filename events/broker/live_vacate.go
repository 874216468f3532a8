package broker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// backlogRequest is a one-byte message that asks a node whether it still has events for callbacks. A node of
// release 0.10 answers with an error.
const backlogRequest = 0xd3

// backlogCatchUp limits the wait of that node for the log. It is short, because a node whose disk hangs must answer too.
const backlogCatchUp = 100 * time.Millisecond

// ErrBacklog is returned by [Broker.Vacate] if its context ends while the node still delivers.
var ErrBacklog = errors.New("the node is still delivering queued events to its listeners")

// Vacate prepares the removal of a node, which may be this one. It moves the node's ordinary callbacks to other
// nodes, and waits until the node has delivered the events that it has queued for them. The node cannot do that
// after its removal, since it then gets no more leases. It stays fit to serve, in case the removal is refused.
//
// Vacate does not wait for a node that is unreachable, and it may be repeated. The error is [ErrBacklog], or one
// of [Cluster.View].
func (b *Broker) Vacate(ctx context.Context, node string) error {
	if !b.isRunning() {
		return nil
	}
	c := b.callbacks
	if len(c.subscribers()) == 0 {
		return nil
	}
	if _, err := c.cluster.View(ctx); err != nil {
		return err
	}
	for {
		subs := slices.Collect(c.cluster.LocalView().Subscribers())
		isAlive := node == c.self || slices.Contains(c.peers.alive(time.Now()), node)
		if len(subs) == 0 || !isAlive {
			return nil
		}
		c.assign(ctx, slices.DeleteFunc(subs, func(sub fsm.Subscriber) bool { return sub.Owner != node }), "its node is being removed")
		if !c.mayHaveBacklog(ctx, node) {
			return nil
		}
		if !deadline.Sleep(ctx, predecessorPoll) {
			return ErrBacklog
		}
	}
}

// mayHaveBacklog asks a node, which may be this one, for [callbacks.hasBacklog]. A late answer counts as yes,
// and any other error as no.
func (c *callbacks) mayHaveBacklog(ctx context.Context, node string) bool {
	if node == c.self {
		return c.hasBacklog(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	answer, err := c.cluster.Send(ctx, node, []byte{backlogRequest})
	return isYes(answer) || (err != nil && deadline.HasEnded(ctx))
}

// hasBacklog reports whether a worker of this node has work, and does not hang.
func (c *callbacks) hasBacklog(ctx context.Context) bool {
	// The worker of a callback that has moved must get no more events once it was found idle.
	ctx, cancel := context.WithTimeout(ctx, backlogCatchUp)
	defer cancel()
	c.peers.catchUpWithSubscribers(ctx)
	return slices.ContainsFunc(c.runningWorkers(), func(w *worker) bool { return w.hasWork() && !w.isHung() })
}
