package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	readyTimeout = time.Second            // limit for one readiness check
	startPoll    = 10 * time.Millisecond  // polling interval while waiting for readiness
	readyPoll    = 500 * time.Millisecond // polling interval once the node has been ready
)

// State is a step in the life of a node, see [Config].OnStateChange.  A node that starts enters
// StateServing first and StateStopping last.  In between it alternates between StateReady and
// StateNotReady.  Later versions may add states.
type State string

// The states.
const (
	// StateServing means that the node has loaded its data and accepts clients.  It is not ready yet:
	// that takes a quorum, which may be started later.
	StateServing State = "serving"
	// StateReady means that the node knows a leader, and has applied what the leader had committed.
	StateReady State = "ready"
	// StateNotReady means that a node that was ready has lost the quorum, or is drained.
	StateNotReady State = "not ready"
	// StateStopping means that the shutdown has begun.
	StateStopping State = "stopping"
)

// Ready waits until the node passes its /readyz health check and has published its address: it
// knows a leader, has applied what the leader had committed, and appears in the cluster's list of
// nodes.  It may be called before [Node.Run] has started.
//
// If ctx ends first, the error wraps ctx's cause and says why the node is not ready.  If the node
// stops first, it wraps [ErrStopped] and the error of Run.
func (n *Node) Ready(ctx context.Context) error {
	var reason error
	for {
		err := n.checkReady(ctx)
		if err == nil {
			if self, _ := n.raft.Load().LocalView().Node(n.ID()); self.PyroAddress == n.Addr() {
				return nil
			}
			err = errors.New("it has not published its address yet")
		}
		if reason == nil || ctx.Err() == nil { // else err says only that ctx has ended
			reason = err
		}
		select {
		case <-n.done:
			return errors.Join(ErrStopped, n.err)
		case <-ctx.Done():
			return fmt.Errorf("%w: the node is not ready: %v", context.Cause(ctx), reason)
		case <-time.After(startPoll):
		}
	}
}

// checkReady returns nil if the node is ready now, or else the reason.
func (n *Node) checkReady(ctx context.Context) error {
	if stage := *n.stage.Load(); stage != "" {
		return errors.New(stage)
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := n.raft.Load().Ready(ctx); err != nil {
		return err
	}
	if n.isACLPending() {
		return errACLPending
	}
	if !n.events.Running() {
		return errors.New("the event server is starting")
	}
	return nil
}

// pollReady tracks readiness until ctx ends, so that a broadcast or a scrape can be answered without
// asking the leader.
func (n *Node) pollReady(ctx context.Context) {
	interval := startPoll
	for ok := true; ok; ok = deadline.Sleep(ctx, interval) {
		err := n.checkReady(ctx)
		switch ready := err == nil; {
		case n.wasReady.Swap(ready) == ready:
		case ready:
			interval = readyPoll
			n.log.Info("ready: clients are served", "log-store", n.raft.Load().Stats().LogStore)
			n.report(StateReady, nil)
		case *n.stage.Load() != stageStopping:
			n.log.Info("not ready: clients are sent to other nodes", "reason", err)
			n.report(StateNotReady, err)
		}
	}
}

// isReady reports the result of the latest poll.
func (n *Node) isReady() bool { return n.wasReady.Load() && *n.stage.Load() == "" }

// stageStopping is the reason that a node gives while it shuts down.  Nodes and commands of release 0.10
// recognize that only by this text, so it must not change.
const stageStopping = "stopping"

// setStage makes the node not ready, with stage as the reason.  With an empty stage, the cluster's
// state decides.
func (n *Node) setStage(stage string) { n.stage.Store(&stage) }

// report calls OnStateChange, unless StateStopping was reported before.
func (n *Node) report(state State, reason error) {
	n.stateMu.Lock()
	defer n.stateMu.Unlock()
	if n.cfg.OnStateChange != nil && !n.stopping {
		n.cfg.OnStateChange(state, reason)
	}
	n.stopping = n.stopping || state == StateStopping
}
