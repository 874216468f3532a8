// Package outlet is an asynchronous writer for standard streams, so that a stalled reader cannot block
// the program.
package outlet

import (
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	maxQueued = 1 << 20                // bytes queued for a stalled reader; further writes are dropped
	wait      = 20 * time.Millisecond  // how long Write waits for the reader
	goodbye   = 500 * time.Millisecond // how long Close waits for the reader
)

// Outlet is an asynchronous writer.  The reader of a log (journald, tee, a terminal, a full disk) may
// stall.  A plain write would then block whoever logs, which in a node includes Raft.
//
// While the reader keeps up, Write is synchronous, so a crash loses nothing.  Once one Write has waited
// for 20 ms, writes are queued until the reader has caught up.  Those that overflow the queue or fail
// are counted, and the count is written as soon as possible.
type Outlet struct {
	w     io.Writer
	wake  chan struct{} // size 1; signals a new message, or Close
	ended chan struct{} // closed when all is written after Close

	mu     sync.Mutex             // guards what follows
	lost   func(count int) []byte // formats the notice about dropped writes
	queue  []message              // oldest first
	queued int                    // bytes in queue, plus the message being written
	missed int                    // writes dropped since the last queued message
	behind bool                   // the reader lags, so Write does not wait for it
	closed bool
}

type message struct {
	text    []byte
	missed  int           // writes dropped just before this message
	written chan struct{} // closed when the write has succeeded or failed
}

// Start returns an Outlet that writes to w until Close is called.
func Start(w io.Writer) *Outlet {
	o := &Outlet{w: w, wake: make(chan struct{}, 1), ended: make(chan struct{})}
	o.lost = func(count int) []byte {
		return fmt.Appendf(nil, "pyro-cluster: %d lines could not be written here\n", count)
	}
	go o.run()
	return o
}

// DescribeLost replaces the function that formats the notice about dropped writes.
func (o *Outlet) DescribeLost(f func(count int) []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lost = f
}

// Write implements io.Writer.  It always succeeds, because a service must keep running even if its
// log fails.
func (o *Outlet) Write(p []byte) (int, error) {
	t := message{text: append([]byte(nil), p...), written: make(chan struct{})}
	o.mu.Lock()
	if o.closed || o.queued+len(p) > maxQueued {
		o.missed++
		o.mu.Unlock()
		return len(p), nil
	}
	t.missed, o.missed = o.missed, 0
	o.queue = append(o.queue, t)
	o.queued += len(p)
	behind := o.behind
	o.mu.Unlock()
	o.notify()
	// Wait for the write unless the reader lags.  After a timeout, later calls do not wait until the
	// queue has been empty.
	if !behind && !closedWithin(t.written, wait) {
		o.mu.Lock()
		o.behind = o.queued > 0
		o.mu.Unlock()
	}
	return len(p), nil
}

func (o *Outlet) notify() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// closedWithin reports whether c was closed before d had passed.
func closedWithin(c <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-c:
		return true
	case <-timer.C:
		return false
	}
}

// run writes what is queued until Close.
func (o *Outlet) run() {
	defer close(o.ended)
	missed := 0 // writes lost since the last successful one
	for range o.wake {
		for {
			t, ok := o.next()
			if !ok {
				break
			}
			missed += t.missed
			missed = o.write(t.text, missed)
			close(t.written)
			o.mu.Lock()
			o.queued -= len(t.text)
			o.behind = o.behind && o.queued > 0
			o.mu.Unlock()
		}
		o.mu.Lock()
		isEnd := o.closed && len(o.queue) == 0
		missed += o.missed
		o.missed = 0
		o.mu.Unlock()
		if isEnd {
			if missed > 0 {
				o.write(nil, missed)
			}
			return
		}
	}
}

func (o *Outlet) next() (t message, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queue) == 0 {
		return t, false
	}
	t = o.queue[0]
	o.queue[0] = message{}
	o.queue = o.queue[1:]
	return t, true
}

// write writes text, preceded by a notice if missed writes were lost.  It returns the number of lost
// writes that remain unreported.
func (o *Outlet) write(text []byte, missed int) int {
	if missed > 0 {
		o.mu.Lock()
		line := o.lost(missed)
		o.mu.Unlock()
		if _, err := o.w.Write(line); err != nil {
			return missed + 1
		}
	}
	if _, err := o.w.Write(text); err != nil {
		return 1
	}
	return 0
}

// Close flushes the queue.  It gives up after half a second.
func (o *Outlet) Close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	o.notify()
	closedWithin(o.ended, goodbye)
}

// Stream returns what the outlet writes to.
func (o *Outlet) Stream() io.Writer { return o.w }
