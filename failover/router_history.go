package failover

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// historyTTL is how long a router keeps the history of a group without clients.
const historyTTL = 5 * time.Minute

// history is the state of outlier detection for a group.  It outlives the router's proxy for the
// group, because many clients connect for a single call.
type history struct {
	epoch   time.Time
	members map[python.URI]memberHistory
	expiry  *time.Timer
}

type memberHistory struct {
	failures failureStats
	outlier  int64
}

// restore gives a new replica the history of its member.
func (h *history) restore(r *replica) {
	m := h.members[r.uri]
	r.failures = m.failures
	r.outlier.Store(m.outlier)
}

// rememberLocked keeps the history of a proxy that is about to be closed.
func (r *Router) rememberLocked(p *Proxy) {
	v, name := p.view.Load(), p.group
	if v == nil || len(v.candidates) < 2 {
		return
	}
	h := &history{epoch: p.epoch, members: make(map[python.URI]memberHistory, len(v.candidates))}
	for _, c := range v.candidates {
		c.mu.Lock()
		h.members[c.uri] = memberHistory{c.failures, c.outlier.Load()}
		c.mu.Unlock()
	}
	r.idle[name] = h
	h.expiry = time.AfterFunc(historyTTL, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.idle[name] == h {
			delete(r.idle, name)
		}
	})
}

// recallLocked hands the history of its group to a new proxy.
func (r *Router) recallLocked(p *Proxy) {
	if h := r.idle[p.group]; h != nil {
		h.expiry.Stop()
		delete(r.idle, p.group)
		p.epoch, p.inherited = h.epoch, h
	}
}
