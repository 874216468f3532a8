package nameserver

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// Leadership reports whether this node is the leader.  [Prober], [Reaper] and [Cleaner] work only
// on the leader.
type Leadership interface{ IsLeader() bool }

// runOnLeader starts a round once per interval while this node is the leader, until ctx ends.
// Rounds never overlap: one that takes longer than the interval delays the next.
//
// While the node does not lead, it calls reset instead.  What a former leader has observed is out of
// date when it leads again.
func runOnLeader(ctx context.Context, leader Leadership, interval time.Duration, round func(context.Context), reset func()) {
	for ctx.Err() == nil {
		next := time.Now().Add(interval)
		if leader.IsLeader() {
			round(ctx)
		}
		if leader.IsLeader() { // the round may have outlasted the leadership
			deadline.Sleep(ctx, time.Until(next))
		} else {
			reset()
			deadline.WaitTick(ctx, interval)
		}
	}
}

// viewStore does a linearizable read for a background task, within storeTimeout.
func viewStore(ctx context.Context, s Store) (*fsm.View, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s.View(ctx)
}

// applyToStore commits a command that no client has sent, within storeTimeout.
func applyToStore(ctx context.Context, s Store, c fsm.Command) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s.Apply(ctx, c)
}
