package raftext

import (
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// LogEnd is the last index of the leader's log, on which idle pipelines wait.  The zero value means
// an empty log.  It is safe for concurrent use.
type LogEnd struct {
	mu    sync.Mutex // guards what follows
	index uint64
	moved notify.Broadcast
	woken time.Time
}

// Set is called with the index of the last entry, each time that raft stores entries.
func (e *LogEnd) Set(index uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.index = index
	e.moved.Wake()
}

// Wake makes all pipelines behave for [IdleAfter] as if there was a new entry.  That detects a
// broken connection, and gives a restarted follower the commit index soon.
func (e *LogEnd) Wake() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.woken = time.Now()
	e.moved.Wake()
}

// after returns a channel that is closed when the log may have entries after index, or is woken.
// It returns nil if there is nothing to wait for.
func (e *LogEnd) after(index uint64) <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.index > index || time.Since(e.woken) < IdleAfter {
		return nil
	}
	return e.moved.Channel()
}

// Heartbeat calls send, and wakes the pipelines if it fails or takes longer than timeout.
//
// Followers of an idle leader hear little but heartbeats, and one lost packet holds up the next
// heartbeats until TCP retransmits it.  The pipelines have connections of their own, so they keep
// the follower from suspecting the leader meanwhile.  After an error or a late reply the follower
// may have restarted, and needs the commit index.
func (e *LogEnd) Heartbeat(timeout time.Duration, send func() error) error {
	late := time.AfterFunc(timeout, e.Wake)
	err := send()
	if !late.Stop() || err != nil {
		e.Wake()
	}
	return err
}
