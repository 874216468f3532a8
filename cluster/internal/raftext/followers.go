package raftext

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// Followers tracks the match index of each follower, which raft does not expose.  The zero value is
// ready, and safe for concurrent use.
type Followers struct {
	mu      sync.Mutex // guards what follows
	matches map[raft.ServerID]match
	moved   notify.Broadcast
}

// match is the last entry that a follower has accepted, and when.
type match struct {
	index uint64
	at    time.Time
}

func (f *Followers) accepted(id raft.ServerID, index uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.matches == nil {
		f.matches = map[raft.ServerID]match{}
	}
	f.matches[id] = match{index, time.Now()}
	f.moved.Wake()
}

// Await waits, for at most timeout, until all followers have the log up to index.  It ignores
// followers that have accepted no entry for that long: they are down, or would not gain from waiting.
func (f *Followers) Await(ctx context.Context, index uint64, timeout time.Duration) {
	for start := time.Now(); ; {
		heard, moved := f.lagging(index)
		left := timeout - max(time.Since(start), time.Since(heard))
		if left <= 0 {
			return
		}
		select {
		case <-moved:
		case <-time.After(left):
		case <-ctx.Done():
			return
		}
	}
}

// lagging returns when a follower that lacks index last accepted an entry, or the zero time.  The
// channel is closed when that may have changed.
func (f *Followers) lagging(index uint64) (heard time.Time, moved <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, m := range f.matches {
		if m.index < index && m.at.After(heard) {
			heard = m.at
		}
	}
	return heard, f.moved.Channel()
}
