package core

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// idleTimer expires when an object has not been called for its IdleTimeout.
type idleTimer struct {
	timeout time.Duration
	running atomic.Int64
	last    atomic.Int64 // instant at which a call began or ended

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

// start calls ended once timeout has passed without a call, unless stop is called first.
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

// expire reports whether the timeout has passed, and otherwise rearms the timer.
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

// stop cancels the timer.
func (w *idleTimer) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
}

// beginCall keeps the timer from expiring until endCall.
func (w *idleTimer) beginCall() {
	w.running.Add(1)
	w.last.Store(int64(wire.Now()))
}

// endCall restarts the timeout.
func (w *idleTimer) endCall() {
	w.last.Store(int64(wire.Now()))
	w.running.Add(-1)
}
