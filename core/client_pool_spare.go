package core

import (
	"slices"
	"sync"
	"time"
)

// Each connection occupies a thread of a Python server, and a stock one has only 80.  A proxy keeps
// the connection that it used last, which may have a session instance.  Its other idle connections
// are spares, as are all with IsolateCalls.  Spares expire, and a process has a limited number of
// them for each Python server.
const (
	sweepEvery  = 5 * time.Second
	spareSweeps = 3 // a spare is closed at its third sweep, after 10 to 15 s
	maxSpares   = 32
)

// spareQuota counts spare connections by the server's address.
type spareQuota struct {
	mu    sync.Mutex
	taken map[string]int
}

// spares is shared by all proxies.  The callers of its methods hold the lock of c's pool.
var spares = spareQuota{taken: make(map[string]int)}

// take counts c, or returns false if its server has enough spares.
func (q *spareQuota) take(c *clientConn) bool {
	if c.counted {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	c.counted = q.taken[c.endpoint] < maxSpares
	if c.counted {
		q.taken[c.endpoint]++
	}
	return c.counted
}

// give stops counting c.
func (q *spareQuota) give(c *clientConn) {
	if !c.counted {
		return
	}
	c.counted = false
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken[c.endpoint]--
	if q.taken[c.endpoint] == 0 {
		delete(q.taken, c.endpoint)
	}
}

// pushIdleLocked pools c, which may turn the previous idle connection into a spare.  If the new
// spare has already expired or exceeds the quota, it is removed and returned for the caller to
// close.
func (p *pool) pushIdleLocked(c *clientConn) (surplus *clientConn) {
	c.sweeps = 0
	p.idle = append(p.idle, c)
	newest := len(p.idle) - p.minIdle - 1
	if newest < 0 {
		return nil
	}
	spare := p.idle[newest]
	needsQuota := p.usesQuota && !spare.goServer
	if spare.sweeps >= spareSweeps || (needsQuota && !spares.take(spare)) {
		p.idle = slices.Delete(p.idle, newest, newest+1)
		return spare
	}
	if p.sweeper == nil {
		p.sweeper = time.AfterFunc(sweepEvery, p.sweep)
	}
	return nil
}

// sweep closes the spares that have expired.  Its timer runs only while there are spares.
func (p *pool) sweep() {
	p.mu.Lock()
	n := 0 // number of expired connections, which are at the front of p.idle
	for i, c := range p.idle {
		c.sweeps++
		if i >= len(p.idle)-p.minIdle {
			spares.give(c)
		} else if c.sweeps >= spareSweeps {
			n++
		}
	}
	expired := slices.Clone(p.idle[:n])
	p.idle = slices.Delete(p.idle, 0, n)
	if len(p.idle) > p.minIdle {
		p.sweeper.Reset(sweepEvery)
	} else {
		p.sweeper = nil
	}
	p.mu.Unlock()
	for _, c := range expired {
		c.confirmReplies()
		p.drop(c)
	}
}
