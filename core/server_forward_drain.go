package core

import (
	"fmt"
	"sync/atomic"
	"time"
)

// A daemon forwards the calls of a plain connection one by one, so a backlog of oneway calls waits
// unread in the socket.  Their sender would never learn of their loss.  A daemon that runs out of time
// to shut down therefore reads them before it closes, and reports how many they were.

// forwardedLosses counts the forwarded calls that a shutdown has cut off.
type forwardedLosses struct {
	isCutOff atomic.Bool
	calls    atomic.Int64 // calls that expect a reply
	oneways  atomic.Int64
}

// cutOffForwarded cancels all calls after a shutdown has timed out.  ended is closed when the
// daemon's connections have ended.  If forwarded calls were lost, the error says how many.
func (d *Daemon) cutOffForwarded(ended <-chan struct{}) error {
	d.losses.isCutOff.Store(true)
	d.mu.Lock()
	for c := range d.conns {
		if !c.forwardsOneway.Load() {
			c.cut()
		}
	}
	if d.cancelCalls != nil {
		d.cancelCalls(ErrClosed)
	}
	d.mu.Unlock()

	bound := ""
	select {
	case <-ended:
	case <-time.After(2 * d.opts.DrainTimeout): // a stock client may go on sending
		bound = "at least "
	}
	calls, oneways := d.losses.calls.Load(), d.losses.oneways.Load()
	if calls+oneways == 0 {
		return nil
	}
	return fmt.Errorf("%s%d one-way calls and %d other calls were not finished", bound, oneways, calls)
}

// loseForwarded counts a call that was cut off, and reports whether the connection goes on.
func (c *serverConn) loseForwarded(call *servedCall) (goesOn bool) {
	if !call.oneway {
		c.daemon.losses.calls.Add(1)
		return false
	}
	c.daemon.losses.oneways.Add(1)
	c.turnSenderAway()
	return true
}

// turnSenderAway half-closes the connection.  A client of this project then sends its next oneway
// calls elsewhere, while the calls in transit can still be read.
func (c *serverConn) turnSenderAway() {
	if !c.backlog.isHalfClosed {
		c.closeWrite()
	}
}
