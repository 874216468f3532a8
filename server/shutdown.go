package server

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The steps of a shutdown have limits of their own, and share stopTimeout.  That leaves a margin to the
// 30 s after which service managers kill a process.
const (
	stopTimeout     = 25 * time.Second       // limit for the whole shutdown
	drainTimeout    = 20 * time.Second       // limit for the calls that the node has accepted, as in pc.serve
	transferReserve = 2 * time.Second        // the part of stopTimeout that is reserved for the leadership transfer
	redirectGrace   = 500 * time.Millisecond // time for clients to connect after a lookup has sent them here
	drainPoll       = 5 * time.Millisecond
	handOverTimeout = 5 * time.Second // limit for the leadership transfer
)

// shutdown stops the services in the reverse order of their start.  Close skips it, or cuts it short.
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

	// The gateway stops at once, or it would accept calls for which no time is left.
	var byHTTP sync.WaitGroup
	byHTTP.Go(func() { n.drainGateway(draining) })

	// Clients that were sent here just before would get an error if nobody listened.
	var graceEnds time.Time
	if len(n.cfg.Route) > 0 && n.redirectLookups(draining) {
		graceEnds = time.Now().Add(redirectGrace)
	}

	// Only the leader serves consumer groups, so its port stays open until another node leads.
	raft := n.raft.Load()
	if raft.IsLeader() && len(raft.LocalView().Nodes()) > 1 {
		n.drainForwarded(draining, graceEnds)
		resume := n.pauseObjects(finishing)
		raft.StepDown(stopping)
		resume()
	}
	n.events.Drain(draining) // callbacks may call this node, so the port is still open
	deadline.Sleep(n.aborted, time.Until(graceEnds))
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

// drainForwarded refuses new calls of routed and replicated objects, and waits for the accepted ones,
// which a change of leader could run again.  Names and events are still served meanwhile.
func (n *Node) drainForwarded(ctx context.Context, graceEnds time.Time) {
	if graceEnds.IsZero() {
		n.redirectLookups(ctx) // for replicated objects
	}
	deadline.Sleep(ctx, time.Until(graceEnds))
	n.conductor.Drain()
	areGone := n.daemon.DismissVisitors()
	for !areGone() && ctx.Err() == nil {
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

// redirectLookups makes lookups of routed and replicated names return another node.  It reports false
// if no other node is ready.
func (n *Node) redirectLookups(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	raft := n.raft.Load()
	for _, other := range raft.Health(ctx) {
		if uri, err := python.ParseURI("PYRO:" + naming.ObjectID + "@" + other.PyroAddress); err == nil && other.Ready && other.ID != raft.ID() {
			n.names.Redirect(uri)
			return true
		}
	}
	return false
}
