package broker

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	stallPoll = time.Second
	// stalledAfter is how long a node must fail to catch up with the log before its callbacks move. A move
	// gives them a loss report, so a short delay of its disk must not be enough.
	stalledAfter = 3 * time.Second
)

// findStalls marks the nodes that are reachable but cannot renew their leases, as when their disks hang.
// It works while this node is the leader and there are callbacks.
func (ps *peers) findStalls() {
	behindSince := map[string]time.Time{}
	for deadline.WaitTick(ps.ctx, stallPoll) {
		start := time.Now()
		still := map[string]time.Time{}
		for _, node := range ps.nodesBehind() {
			still[node] = start
			if since, ok := behindSince[node]; ok {
				still[node] = since
			}
		}
		behindSince = still
		ps.markStalled(behindSince)
	}
}

// nodesBehind returns the other nodes that fail the read which a lease needs, although the leader can make it.
func (ps *peers) nodesBehind() (nodes []string) {
	ps.mu.Lock()
	hasCallbacks := ps.callbacks
	ps.mu.Unlock()
	if !hasCallbacks || !ps.cluster.IsLeader() {
		return nil
	}
	asking, cancel := context.WithTimeout(ps.ctx, viewTimeout)
	defer cancel()
	others := ps.alive(time.Now())
	failures := make([]error, len(others))
	var asked sync.WaitGroup
	for i, node := range others {
		asked.Go(func() { _, failures[i] = ps.cluster.Send(asking, node, []byte{catchUpRequest}) })
	}
	asked.Wait()
	for i, node := range others {
		if failures[i] != nil {
			nodes = append(nodes, node)
		}
	}
	if len(nodes) == 0 {
		return nil
	}
	// Without a quorum no node can read, and the callbacks wait where their events are.
	reading, cancel := context.WithTimeout(ps.ctx, viewTimeout)
	defer cancel()
	if _, err := ps.cluster.View(reading); err != nil {
		return nil
	}
	return nodes
}

func (ps *peers) markStalled(behindSince map[string]time.Time) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for node, p := range ps.nodes {
		since, isBehind := behindSince[node]
		isStalled := isBehind && time.Since(since) >= stalledAfter
		if isStalled && !p.isStalled {
			ps.log.Warn("events: node does not follow the log, so other nodes take its callbacks: check its disk", "node", node)
		}
		p.isStalled = isStalled
	}
}
