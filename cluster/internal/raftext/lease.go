package raftext

import (
	"sync"
	"time"
)

// LeaderLease is a voter's grant to its leader: it elects nobody until the lease expires.  A leader
// with the grants of a quorum knows that no other node is elected before then.  The DESIGN.md of
// package cluster has the argument.
type LeaderLease struct {
	longest time.Duration // the longest lease that this node grants

	mu     sync.Mutex // guards what follows
	until  time.Time
	voting bool // raft is deciding about a vote
}

// newLeaderLease returns a lease that is already granted, since the node's previous process may
// have granted one just before it ended.
func newLeaderLease(longest time.Duration) *LeaderLease {
	return &LeaderLease{longest: longest, until: time.Now().Add(longest)}
}

// Grant extends the lease to d from now, and reports whether it did.
func (p *LeaderLease) Grant(d time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.voting || d > p.longest {
		return false
	}
	if until := time.Now().Add(d); until.After(p.until) {
		p.until = until
	}
	return true
}

// BeginVote reports whether the node may vote now.  If so, it gives no lease until EndVote.
func (p *LeaderLease) BeginVote() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.voting = time.Now().After(p.until)
	return p.voting
}

// EndVote ends a vote that BeginVote has allowed.
func (p *LeaderLease) EndVote() {
	p.mu.Lock()
	p.voting = false
	p.mu.Unlock()
}

// Left returns for how long the lease still lasts, or 0.
func (p *LeaderLease) Left() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(time.Until(p.until)+1, 0) // one nanosecond more, since BeginVote needs a time after until
}
