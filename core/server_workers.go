package core

import (
	"sync"
	"time"
)

// workerPool runs functions on goroutines that it uses again.  The stack of a new goroutine is small,
// and to grow it for a method and shrink it afterwards costs as much as a short method itself.
// Workers is safe for concurrent use.
type workerPool struct {
	mark stackMark // that the functions run below

	mu     sync.Mutex    // guards what follows
	idle   []chan func() // one for each goroutine that waits; the latest to finish is the last
	timer  *time.Timer   // calls dismiss; nil if that is not planned
	closed bool
}

// workerIdleTime is how long a goroutine waits for another function at most.
const workerIdleTime = 250 * time.Millisecond

// start runs f on a goroutine that runs nothing else meanwhile.  It does not wait.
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

// work runs f, and those that it gets afterwards.
func (w *workerPool) work(f func()) {
	next := make(chan func(), 1)
	for ; f != nil; f = <-next {
		if f(); !w.park(next) {
			return
		}
	}
}

// park offers a goroutine for the next function.  It returns false if that is to end instead.
func (w *workerPool) park(next chan func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return false
	}
	if w.idle = append(w.idle, next); w.timer == nil {
		w.timer = time.AfterFunc(workerIdleTime, w.stopIdle)
	}
	return true
}

// stopIdle ends the goroutines that wait.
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

// close ends the goroutines that wait, and the others as soon as their functions have returned.  It
// does not wait, so one of those functions may call it.  Go still works afterwards.
func (w *workerPool) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.stopIdle()
}
