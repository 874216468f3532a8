package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// cutOffAfter is the number of election timeouts without a leader after which a node considers itself
// partitioned.  An election takes less, so calls wait for its end at the node.
const cutOffAfter = 4

// Refusal returns an [ErrNoLeader] if ctx belongs to the call of a remote client, which should try another
// node instead of waiting for a leader at this one.  Reads, writes and renewals fail with it at once.
// Calls of the node's own process are never refused.
func (n *Node) Refusal(ctx context.Context) error { return n.forward.refusal(ctx) }

func (f *forwarder) refusal(ctx context.Context) error {
	if f.leadership.isLeader() {
		return nil
	}
	leader := f.watch.current().ID
	if leader != "" && leader != f.self && f.members.raft.State() == raft.Follower {
		if caller, _ := servedcall.CallerOf(ctx); caller.NeedsLog {
			return f.stallRefusal(ctx)
		}
		return nil
	}
	if err := f.stallRefusal(ctx); err != nil {
		return err
	}
	// The whole cluster may lack a leader.  A client that does not retry is then better off waiting here.  And
	// if clients had to connect anew after each refusal, their handshakes would keep the nodes from recovering.
	caller, _ := servedcall.CallerOf(ctx)
	leaderless := f.timeWithoutLeader()
	if caller.FailsOver && caller.KeepsConnection && leaderless >= cutOffAfter*f.timing.election {
		return fmt.Errorf("%w: node %s has heard of none for %v", ErrNoLeader, f.self, leaderless.Round(time.Second))
	}
	return nil
}

// stallRefusal returns the error that refuses a remote client's call that would wait for this node's
// disk.  A leader refuses nothing, since no other node would do better.
func (f *forwarder) stallRefusal(ctx context.Context) error {
	stall := f.leadership.config.stall()
	if stall == nil || f.leadership.isLeader() {
		return nil
	}
	if _, isRemote := servedcall.CallerOf(ctx); !isRemote {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrNoLeader, stall)
}

// timeWithoutLeader returns how long ago this node has led or heard from a leader.  It is zero while the
// node starts, and while its own term begins.
func (f *forwarder) timeWithoutLeader() time.Duration {
	heard := f.members.raft.LastContact()
	if heard.IsZero() || f.members.raft.State() == raft.Leader {
		return 0
	}
	return time.Since(heard)
}
