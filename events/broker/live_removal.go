package broker

import (
	"context"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// removalDelay is the longest time for which a node's calls delay its removal. It is half of the
	// time that the command line allows by default.
	removalDelay = 5 * time.Second
	// removalRetries is the time in which further requests count as retries of the same removal.
	removalRetries = time.Minute
)

// removalRequest is a one-byte message that asks a node whether its removal should wait for its workers.
const removalRequest = 0xd2

// relieve implements [Broker.Relieve].
func (c *callbacks) relieve(ctx context.Context, node string) {
	if node != c.self && !slices.Contains(c.peers.alive(time.Now()), node) {
		return
	}
	subs := slices.DeleteFunc(c.subscribers(), func(sub fsm.Subscriber) bool { return sub.Owner != node })
	c.assign(ctx, subs, "its node is being removed")
	mustWait := func() bool { return c.saysYes(ctx, node, removalRequest) }
	if node == c.self {
		mustWait = c.delaysRemoval
	}
	for mustWait() {
		if !deadline.Sleep(ctx, predecessorPoll) {
			return
		}
	}
}

// delaysRemoval reports whether this node's workers have work, and may still delay its removal. The node
// keeps that time itself, because a client repeats a slow removal at other nodes.
func (c *callbacks) delaysRemoval() bool {
	c.router.mu.Lock()
	if time.Since(c.removalBegan) > removalRetries {
		c.removalBegan = time.Now()
	}
	hasTime := time.Since(c.removalBegan) < removalDelay
	c.router.mu.Unlock()
	return hasTime && slices.ContainsFunc(c.runningWorkers(), (*worker).hasWork)
}
