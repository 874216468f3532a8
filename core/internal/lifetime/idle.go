// Package lifetime ends what a daemon has for its clients when nobody uses it any more: objects
// that factories have made, and objects that nobody calls.
package lifetime

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// Idle watches for how long an object has not been called.
type Idle struct {
	timeout time.Duration
	running atomic.Int64
	last    atomic.Int64 // instant at which a call began or ended

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

// Watch begins to watch: it calls ended once when timeout has passed without a call, unless Stop is
// called before.
func (w *Idle) Watch(timeout time.Duration, ended func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timeout = timeout
	w.last.Store(int64(wire.Now()))
	w.timer = time.AfterFunc(timeout, func() {
		if w.look() {
			ended()
		}
	})
}

// look reports whether the time is over, or else looks again later.
func (w *Idle) look() bool {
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

// Stop ends watching.
func (w *Idle) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
}

// Begin and End enclose a call.
func (w *Idle) Begin() {
	w.running.Add(1)
	w.last.Store(int64(wire.Now()))
}

// End is called when a call has ended.
func (w *Idle) End() {
	w.last.Store(int64(wire.Now()))
	w.running.Add(-1)
}
