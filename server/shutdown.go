package server

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// All limits of a shutdown count from its start, unless a step says otherwise.  stopTimeout leaves a
// margin to the 30 s after which service managers kill a process.
const (
	stopTimeout     = 25 * time.Second // limit for the whole shutdown
	drainTimeout    = 20 * time.Second // limit for the work that the node has accepted, as in pc.serve
	transferReserve = 2 * time.Second  // the part of stopTimeout that is reserved for the leadership transfer
	drainPoll       = 5 * time.Millisecond
	handOverTimeout = 5 * time.Second // limit for the leadership transfer
)

// shutdown stops the node in this order.  Close skips it, or cuts it short.
//
//  1. The node stops attracting work.  Lookups return another node, ordinary listeners move, no durable
//     callback begins, and the gateway refuses new requests.  What is running now has drainTimeout, and
//     all of it runs side by side, so no step spends the time of another.
//  2. A leader waits for its replicated calls, which a change of leader could run again, and transfers
//     leadership.  It then waits for its routed calls, and serves names and events until they have ended.
//  3. The node waits for its running callbacks.  They may call it, so the port is still open.
//  4. It closes the port, and waits for the remaining calls and the gateway's requests.
//  5. It stops Raft.
func (n *Node) shutdown(group *services) error {
	if n.aborted.Err() != nil {
		n.daemon.Close()
		if g := n.gateway.Load(); g != nil {
			g.Shutdown(n.aborted) // the error only says that calls were cut off
		}
		group.cancel(nil)
		return nil
	}
	stopping, cancelStop := context.WithTimeout(n.aborted, stopTimeout)
	defer cancelStop()
	finishing, cancelFinish := context.WithTimeout(stopping, stopTimeout-transferReserve)
	defer cancelFinish()
	draining, cancelDrain := context.WithTimeout(stopping, drainTimeout)
	defer cancelDrain()
	raft := n.raft.Load()

	var byHTTP, movingClients sync.WaitGroup
	byHTTP.Go(func() { n.drainGateway(draining) })
	movingClients.Go(func() { n.redirectClients(finishing, group) })
	movingClients.Go(func() { n.events.HandOver(draining) })
	movingClients.Wait()

	if raft.IsLeader() && len(raft.LocalView().Nodes()) > 1 {
		n.conductor.Drain()
		areVisitorsGone := n.daemon.DismissVisitors()
		waitUntil(draining, func() bool { return !n.conductor.HasClients() })
		resume := n.pauseObjects(finishing)
		raft.StepDown(stopping)
		resume()
		// Durable callbacks pause until the transfer, and a routed call may be waiting for one.
		waitUntil(draining, areVisitorsGone)
	}

	n.events.Drain(draining)

	n.closePort(finishing)
	byHTTP.Wait()
	n.names.Flush()

	// The node leads now if it is alone, if the transfer has failed, or if it was elected meanwhile.
	resume := n.pauseObjects(finishing)
	defer resume()
	// The prober writes to the store, so it stops before Raft.
	group.cancel(nil)
	ctx, cancel := context.WithTimeout(stopping, handOverTimeout)
	defer cancel()
	if err := raft.Shutdown(ctx); err != nil && n.aborted.Err() == nil {
		return fmt.Errorf("stop raft: %w", err)
	}
	return nil
}

// waitUntil returns when isDone reports true, or when ctx ends.
func waitUntil(ctx context.Context, isDone func() bool) {
	for !isDone() && ctx.Err() == nil {
		deadline.Sleep(ctx, drainPoll)
	}
}

// pauseObjects holds back new calls of replicated objects, and waits for the running ones, whichever
// node has accepted them.
func (n *Node) pauseObjects(ctx context.Context) (resume func()) {
	resume, err := n.conductor.HandOver(ctx)
	if err == nil {
		return resume
	}
	if n.aborted.Err() == nil && n.raft.Load().IsLeader() {
		n.log.Warn("calls of replicated objects are still running; the next leader may run them again")
	}
	return func() {}
}

// closePort moves the clients to other nodes while the registry still works.  Their calls have a time
// limit of their own, since one may have begun at the end of the earlier steps.
func (n *Node) closePort(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()

	// Calls that wait for a lock return, and are retried at other nodes.
	n.names.Drain()
	n.conductor.Drain()

	// Calls in progress get their replies.  Later ones are told that they were not executed.
	if err := n.daemon.Shutdown(ctx); err != nil {
		n.log.Warn("calls were cut off", "error", err)
	}
}

func (n *Node) drainGateway(ctx context.Context) {
	g := n.gateway.Load()
	if g == nil {
		return
	}
	if err := g.Shutdown(ctx); err != nil {
		n.log.Warn("calls by HTTP were cut off", "requests", g.RequestsCutOff(), "error", err)
	}
}
