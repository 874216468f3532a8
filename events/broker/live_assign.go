package broker

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	handOverTimeout = 2 * time.Second

	// A stopping node begins calls for queued events for only so long. The rest of its time is for the
	// last of these calls. The limit is short if no other node has taken the callback, because publishers
	// then go on filling the queue, and the node's streams have already ended.
	backlogTimeout        = 10 * time.Second
	unmovedBacklogTimeout = 2 * time.Second

	reassignPeriod = 100 * time.Millisecond
	drainPoll      = 5 * time.Millisecond
	maxAssignments = 1000 // limit per command
)

// reassign moves the callbacks of unreachable and stalled nodes to others, while this node is the leader.
func (c *callbacks) reassign() {
	for deadline.WaitTick(c.ctx, c.peers.pollPeriod(reassignPeriod)) {
		if c.cluster.IsLeader() {
			c.assign(c.ctx, c.orphans(time.Now()), "its node is unreachable or stalled")
		}
	}
}

// subscribers returns all callback subscribers.
func (c *callbacks) subscribers() (subs []fsm.Subscriber) {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	for _, cb := range c.all {
		subs = append(subs, cb.sub)
	}
	return subs
}

// orphans returns the callbacks whose owners are unreachable, stalled or removed.
func (c *callbacks) orphans(now time.Time) []fsm.Subscriber {
	return slices.DeleteFunc(c.subscribers(), func(sub fsm.Subscriber) bool {
		return sub.Owner == c.self || c.peers.keepsCallbacks(sub.Owner, now)
	})
}

// assign gives callbacks to the nodes that have the fewest, other than their present owners.
func (c *callbacks) assign(ctx context.Context, subs []fsm.Subscriber, reason string) {
	if len(subs) == 0 {
		return
	}
	load := c.load()
	for _, sub := range subs {
		delete(load, sub.Owner)
	}
	nodes := slices.DeleteFunc(slices.Sorted(maps.Keys(load)), func(node string) bool { return node != c.self && c.isStopping(ctx, node) })
	if len(nodes) == 0 {
		return
	}
	slices.SortFunc(subs, func(a, b fsm.Subscriber) int { return cmp.Compare(a.URI, b.URI) })
	for part := range slices.Chunk(subs, maxAssignments) {
		assignments := make([]fsm.Assignment, len(part))
		for i, sub := range part {
			to := slices.MinFunc(nodes, func(a, b string) int { return load[a] - load[b] })
			load[to]++
			assignments[i] = fsm.Assignment{Subscriber: sub.URI, Assigned: sub.Assigned, Owner: to}
		}
		applyCtx, cancel := context.WithTimeout(ctx, viewTimeout)
		_, err := c.cluster.Apply(applyCtx, fsm.Command{Kind: fsm.KindAssign, Assignments: assignments, Actor: c.self, Reason: reason})
		cancel()
		if err != nil {
			c.log.Warn("events: move callbacks", "count", len(assignments), "error", err)
			return
		}
		c.log.Info("events: callbacks moved", "count", len(assignments), "reason", reason)
	}
}

// stoppingRequest is a one-byte message that asks a node whether it is stopping. Such a node stays
// reachable while its calls finish, and would take new callbacks down with it.
const stoppingRequest = 0xd1

// isStopping sends stoppingRequest to another node. A slow answer counts as no, and so does an error,
// with which a node of release 0.10 answers.
func (c *callbacks) isStopping(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, suspectAfter)
	defer cancel()
	answer, err := c.cluster.Send(ctx, node, []byte{stoppingRequest})
	return err == nil && isYes(answer)
}

// load returns the number of callbacks of each node that can take more.
func (c *callbacks) load() map[string]int {
	load := map[string]int{}
	if !c.draining.Load() {
		load[c.self] = 0
	}
	for _, node := range c.peers.fitOwners() {
		load[node] = 0
	}
	for _, sub := range c.subscribers() {
		if _, ok := load[sub.Owner]; ok {
			load[sub.Owner]++
		}
	}
	return load
}

// ownerFor chooses the owner of a callback that subscribes here: its old owner if that can
// continue, otherwise this node, unless it is draining.
func (c *callbacks) ownerFor(old string) string {
	load := c.load()
	if _, ok := load[old]; ok {
		return old
	}
	if c.draining.Load() {
		for node := range load {
			return node
		}
	}
	return c.self
}

// handOver passes this node's callbacks on to others. It tries that once for each, so that a stop
// without a quorum does not wait again.
func (c *callbacks) handOver(ctx context.Context) {
	c.draining.Store(true)
	subs, workers := c.markLeaving()
	if len(subs) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	// Renew the leases first: while they last, the workers can empty their queues without asking
	// the new owners.
	start := time.Now()
	if view, err := c.cluster.View(ctx); err == nil {
		for _, w := range workers {
			if sub, ok := view.Subscriber(w.uri.String()); ok && sub.Owner == c.self {
				w.lease(start)
			}
		}
	}
	c.assign(ctx, subs, "its node stops")
	// A worker must get no more events once drain has found it idle.
	c.peers.catchUpWithSubscribers(ctx)
	unmoved := c.workers()
	for _, w := range c.runningWorkers() {
		if !slices.Contains(unmoved, w) {
			w.stopsAt.CompareAndSwap(nil, new(start.Add(backlogTimeout)))
		}
	}
}

// markLeaving adds this node's workers to c.leaving. It returns the new ones, with their subscribers.
func (c *callbacks) markLeaving() (subs []fsm.Subscriber, workers []*worker) {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	for _, cb := range c.all {
		if cb.worker != nil && !c.leaving[cb.worker] {
			c.leaving[cb.worker] = true
			subs = append(subs, cb.sub)
			workers = append(workers, cb.worker)
		}
	}
	return subs, workers
}

// drain hands over the callbacks that this node still has. It then waits until none of its workers
// has work, or ctx ends. The new owners wait for that too, and queue the later events meanwhile.
func (c *callbacks) drain(ctx context.Context) {
	stopsAt := time.Now().Add(unmovedBacklogTimeout)
	c.handOver(ctx)
	workers := c.runningWorkers()
	for _, w := range workers {
		w.stopsAt.CompareAndSwap(nil, &stopsAt)
	}
	for _, w := range workers {
		for w.hasWork() {
			if !deadline.Sleep(ctx, drainPoll) {
				return
			}
		}
	}
}

// runningWorkers returns the workers, with those that finish after a move.
func (c *callbacks) runningWorkers() []*worker {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	return slices.Concat(slices.Collect(maps.Values(c.running))...)
}

func (c *callbacks) workers() (workers []*worker) {
	c.router.mu.Lock()
	defer c.router.mu.Unlock()
	for _, cb := range c.all {
		if cb.worker != nil {
			workers = append(workers, cb.worker)
		}
	}
	return workers
}
