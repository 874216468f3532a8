package frames

import (
	"net"
	"time"
)

// Polling is for a reader that waits for one round after the other.  Sleeping and waking takes
// longer than a message between machines that are near: up to 40 µs each time on a virtual machine.
const (
	patience  = 4    // a poll takes at most so many times the poll time
	maxMisses = 4    // polls in a row that were in vain, before a pause
	maxPause  = 1024 // waits; a pause is twice as long as the one before, unless a poll has worked
)

// poller waits for a connection without sleeping, as long as that mostly works.  Between nodes that
// are far apart it hardly ever polls.
//
// Package core has a poller of its own, which reads as it polls.  This one only looks, so it also
// works below TLS.
type poller struct {
	ask    func(time.Duration) bool // see asker; nil if the connection is not polled
	time   time.Duration
	misses int
	pause  int // the length of the latest one
	skip   int // waits that are left of it
}

// newPoller returns a poller that does nothing if d is not positive.
func newPoller(conn net.Conn, d time.Duration) poller {
	if d <= 0 {
		return poller{}
	}
	for { // TLS, for one
		wrapper, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return poller{ask: asker(conn), time: patience * d}
		}
		conn = wrapper.NetConn()
	}
}

// wait returns when the connection has something to read, or after a moment.
func (p *poller) wait() {
	switch {
	case p.ask == nil:
	case p.skip > 0:
		p.skip--
	case p.ask(p.time):
		p.misses, p.pause = 0, 0
	default:
		if p.misses++; p.misses == maxMisses {
			p.pause = min(max(2*p.pause, 2), maxPause)
			p.misses, p.skip = 0, p.pause
		}
	}
}
