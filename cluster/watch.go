package cluster

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// leaderWatch knows which node leads the cluster.
type leaderWatch struct {
	changes notify.Broadcast // wakes at a new leader, and when this node begins or ends a term
	seen    atomic.Uint64    // counts the leaders since the node was opened

	mu     sync.Mutex // guards leader
	leader peer
}

// current returns the leader, or the zero peer if none is known.
func (w *leaderWatch) current() peer {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leader
}

// follow asks raft for the leader each time that raft reports a change, until ctx ends.
func (w *leaderWatch) follow(ctx context.Context, r *raft.Raft) {
	// The channel may overflow: one observation in it is enough to make the loop look again.
	c := make(chan raft.Observation, 16)
	o := raft.NewObserver(c, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	r.RegisterObserver(o)
	defer r.DeregisterObserver(o)
	for {
		address, id := r.LeaderWithID()
		w.mu.Lock()
		leader := peer{string(id), string(address)}
		changed := leader != w.leader
		w.leader = leader
		w.mu.Unlock()
		if changed {
			if leader.ID != "" {
				w.seen.Add(1)
			}
			w.changes.Wake()
		}
		select {
		case <-c:
		case <-ctx.Done():
			return
		}
	}
}
