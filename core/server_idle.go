package core

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// idleTimer watches for how long an object has not been called.
type idleTimer struct {
	timeout time.Duration
	running atomic.Int64
	last    atomic.Int64 // instant at which a call began or ended

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

// start begins to watch: it calls ended once when timeout has passed without a call, unless Stop is
// called before.
func (w *idleTimer) start(timeout time.Duration, ended func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timeout = timeout
	w.last.Store(int64(wire.Now()))
	w.timer = time.AfterFunc(timeout, func() {
		if w.expire() {
			ended()
		}
	})
}

// expire reports whether the time is over, or else looks again later.
func (w *idleTimer) expire() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	idle := time.Duration(int64(wire.Now()) - w.last.Load())
	if w.running.Load() > 0 {
		idle = 0
	}
	switch {
	case w.stopped:
		return false
	case idle < w.timeout:
		w.timer.Reset(w.timeout - idle)
		return false
	}
	w.stopped = true
	return true
}

// stop ends watching.
func (w *idleTimer) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
}

// beginCall and End enclose a call.
func (w *idleTimer) beginCall() {
	w.running.Add(1)
	w.last.Store(int64(wire.Now()))
}

// endCall is called when a call has ended.
func (w *idleTimer) endCall() {
	w.last.Store(int64(wire.Now()))
	w.running.Add(-1)
}
