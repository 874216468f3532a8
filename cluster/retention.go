package cluster

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

// expireTick is how often retention by age is enforced.  Checking 10,000 topics takes the leader
// about a millisecond.
const expireTick = time.Second

// expireEvents enforces retention by age until ctx ends.  Only the leader runs it.  clock returns
// the cluster's time.
func expireEvents(ctx context.Context, clock func() int64, view func() *fsm.View, apply func(context.Context, fsm.Command) (fsm.Result, error)) {
	for deadline.WaitTick(ctx, expireTick) {
		now := clock()
		for t := range view().Topics("") {
			if t.Expired(now) {
				_, _ = apply(ctx, fsm.Command{Kind: fsm.KindExpire}) // if it failed, the next tick tries again
				break
			}
		}
	}
}
