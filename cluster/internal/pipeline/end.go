package pipeline

import "sync"

// End is the end of the leader's log, for which idle pipelines wait.  The zero value is that of an
// empty log.  It is safe for concurrent use.
type End struct {
	mu    sync.Mutex // guards what follows
	index uint64
	moved chan struct{} // nil if nobody waits
}

// Set is called with the index of the last entry, each time that raft stores entries.
func (e *End) Set(index uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.index = index; e.moved != nil {
		close(e.moved)
		e.moved = nil
	}
}

// after returns a channel that is closed when the log may have entries after index.
func (e *End) after(index uint64) <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.index > index {
		moved := make(chan struct{})
		close(moved)
		return moved
	}
	if e.moved == nil {
		e.moved = make(chan struct{})
	}
	return e.moved
}
