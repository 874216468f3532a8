package main

import (
	"strings"
	"sync"
	"time"
)

// brake makes a disk slow, or lets a part of it hang.  The zero value does neither.
type brake struct {
	mu     sync.Mutex    // guards what follows
	delay  time.Duration // of each fsync
	hung   string        // directory below which changes hang; "." is the whole disk, "" is none
	healed chan struct{} // closed when the fault ends; nil without one
}

// set replaces the fault, and releases all operations that wait.
func (b *brake) set(delay time.Duration, hung string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.healed != nil {
		close(b.healed)
	}
	b.delay, b.hung, b.healed = delay, hung, nil
	if delay > 0 || hung != "" {
		b.healed = make(chan struct{})
	}
}

// wait delays a change of a file or directory, or its fsync.  It calls path only during a hang.
func (b *brake) wait(path func() string, isSync bool) {
	b.mu.Lock()
	delay, hung, healed := b.delay, b.hung, b.healed
	b.mu.Unlock()
	switch {
	case hung == "." || hung != "" && strings.HasPrefix(path()+"/", hung+"/"):
		<-healed
	case isSync && delay > 0:
		select {
		case <-time.After(delay):
		case <-healed:
		}
	}
}
