package raftext

import (
	"sync"
	"time"
)

// LeaderLease is a voter's word not to elect anybody for a while.  A leader that has the word of a
// majority holds a lease: nobody else can have been elected before it ends.  The DESIGN.md of
// package cluster has the argument.
type LeaderLease struct {
	longest time.Duration // that this node gives

	mu     sync.Mutex // guards what follows
	until  time.Time
	voting bool // raft is deciding about a vote
}

// newLeaderLease returns a pledge that holds already, since the last process of this node may have given
// one just before it ended.
func newLeaderLease(longest time.Duration) *LeaderLease {
	return &LeaderLease{longest: longest, until: time.Now().Add(longest)}
}

// Grant extends the pledge to d from now.  It reports whether the node has given its word.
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

// BeginVote reports whether the node may vote now.  If so, it gives no pledge until EndVote.
func (p *LeaderLease) BeginVote() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.voting = time.Now().After(p.until)
	return p.voting
}

func (p *LeaderLease) EndVote() {
	p.mu.Lock()
	p.voting = false
	p.mu.Unlock()
}

// Left returns for how long the pledge still lasts, or 0.
func (p *LeaderLease) Left() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(time.Until(p.until)+1, 0) // a moment longer than until
}
