package core

import (
	"sync"
	"time"
)

// workerPool runs functions on reused goroutines.  A new goroutine's stack is small, and growing it
// costs as much as a short method.  It is safe for concurrent use.
type workerPool struct {
	mark stackMark // mark under which all workers run

	mu     sync.Mutex    // guards what follows
	idle   []chan func() // a stack with one channel for each idle worker
	timer  *time.Timer   // calls stopIdle; nil if not armed
	closed bool
}

// workerIdleTime is the longest that an idle worker is kept.
const workerIdleTime = 250 * time.Millisecond

// start runs f on an idle worker or a new one.  It does not block.
func (w *workerPool) start(f func()) {
	w.mu.Lock()
	if len(w.idle) == 0 {
		w.mu.Unlock()
		go w.mark.run(func() { w.work(f) })
		return
	}
	next := w.idle[len(w.idle)-1]
	w.idle = w.idle[:len(w.idle)-1]
	w.mu.Unlock()
	next <- f
}

// work is the loop of a worker.  It runs f, and then each function that start sends it.
func (w *workerPool) work(f func()) {
	next := make(chan func(), 1)
	for ; f != nil; f = <-next {
		f()
		if !w.park(next) {
			return
		}
	}
}

// park adds a worker to the idle ones.  It returns false if the pool is closed.
func (w *workerPool) park(next chan func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return false
	}
	w.idle = append(w.idle, next)
	if w.timer == nil {
		w.timer = time.AfterFunc(workerIdleTime, w.stopIdle)
	}
	return true
}

// stopIdle ends the idle workers.
func (w *workerPool) stopIdle() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
	}
	for _, next := range w.idle {
		close(next)
	}
	w.idle, w.timer = nil, nil
}

// close ends idle workers at once, and busy ones when their functions return.  It does not wait, so
// a worker may call it.  start still works afterwards.
func (w *workerPool) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.stopIdle()
}
