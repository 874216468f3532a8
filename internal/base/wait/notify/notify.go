// Package notify is a condition variable for select statements.
package notify

import "sync"

// Broadcast wakes every goroutine that waits for a change.  The zero value is ready, and it is safe
// for concurrent use.
type Broadcast struct {
	mu sync.Mutex
	c  chan struct{} // nil if nobody waits
}

// Wake announces a change.
func (b *Broadcast) Wake() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.c != nil {
		close(b.c)
		b.c = nil
	}
}

// Channel returns a channel that the next Wake closes.  Take it before reading the state that may
// change, or a change in between is missed.
func (b *Broadcast) Channel() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.c == nil {
		b.c = make(chan struct{})
	}
	return b.c
}
