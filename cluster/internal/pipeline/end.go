package pipeline

import (
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/notify"
)

// End is the end of the leader's log, for which idle pipelines wait.  The zero value is that of an
// empty log.  It is safe for concurrent use.
type End struct {
	mu      sync.Mutex // guards what follows
	index   uint64
	moved   notify.Broadcast
	stirred time.Time
}

// Set is called with the index of the last entry, each time that raft stores entries.
func (e *End) Set(index uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.index = index
	e.moved.Wake()
}

// Stir makes all pipelines behave for [IdleAfter] as if there was a new entry.  That finds a
// connection that has ended, and a follower that was restarted learns soon what is committed.
func (e *End) Stir() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stirred = time.Now()
	e.moved.Wake()
}

// after returns a channel that is closed when the log may have entries after index, or is stirred.
// It returns nil if there is nothing to wait for.
func (e *End) after(index uint64) <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.index > index || time.Since(e.stirred) < IdleAfter {
		return nil
	}
	return e.moved.Channel()
}
