package monitor

import (
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
)

// Refusals is a daemon's observer that remembers when a client was last refused for a limit on
// connections.
type Refusals struct {
	core.Observer
	latest atomic.Pointer[time.Time]
}

// ObserveConn implements core.Observer.
func (r *Refusals) ObserveConn(e core.ConnEvent) {
	if e == core.ConnRefused {
		r.latest.Store(new(time.Now()))
	}
	r.Observer.ObserveConn(e)
}

// within reports whether there was a refusal within the last d.
func (r *Refusals) within(d time.Duration) bool {
	latest := r.latest.Load()
	return latest != nil && time.Since(*latest) < d
}
