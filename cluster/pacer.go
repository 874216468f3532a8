package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/raftext"
)

// maxLagBytes is how many bytes of committed bulk commands a follower may lack before the next ones
// wait for it.
const maxLagBytes = 3 << 20

// pacer slows the bulk lane down for a follower that falls behind.  Raft commits at the speed of the
// fastest quorum.  Under sustained load a slower or restarted follower would never catch up, and
// its linearizable reads would fail.
type pacer struct {
	followers *raftext.Followers
	timeout   time.Duration // bounds the wait of one command, and the wait for a silent follower

	mu     sync.Mutex   // guards what follows
	recent []bulkCommit // the latest commands, at most maxLagBytes of them
	bytes  int          // the size of recent
	due    uint64       // the index that covers all earlier commands
}

type bulkCommit struct {
	index uint64
	size  int
}

// committed records a bulk command that is in the log at or before index.
func (p *pacer) committed(index uint64, size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent = append(p.recent, bulkCommit{index, size})
	p.bytes += size
	for p.bytes > maxLagBytes {
		oldest := p.recent[0]
		p.recent = p.recent[1:]
		p.bytes -= oldest.size
		p.due = max(p.due, oldest.index)
	}
}

// wait returns when no follower lags, after the timeout, or when ctx ends.
func (p *pacer) wait(ctx context.Context) {
	p.mu.Lock()
	due := p.due
	p.mu.Unlock()
	p.followers.Await(ctx, due, p.timeout)
}
