package core

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// A client on a plain connection gets no notice of a shutdown, and would not learn that its oneway
// calls were lost.  So a draining daemon keeps reading while such calls arrive.  Then it half-closes
// the connection, which clients of this project notice before their next call, and reads the calls
// that are still in transit.

// backlogTimeoutFactor limits the total time that a draining daemon waits for oneway calls on a plain
// connection, as a multiple of DrainTimeout.  Calls that have already arrived use none of that time.
const backlogTimeoutFactor = 4

// onewayBacklog is the state of a plain connection that has carried oneway calls.
type onewayBacklog struct {
	waited       time.Duration // time spent waiting for requests during the drain; closeWrite resets it
	isHalfClosed bool
}

// awaitPlain waits for the next request of a plain connection, and drains it as described above.
func (c *serverConn) awaitPlain() error {
	if c.backlog == nil {
		return c.wait()
	}
	if !c.isDraining() {
		err := c.wait()
		if !c.isDraining() || !wire.IsTimeout(err) {
			return err
		}
		c.closeWrite()
	}
	if c.hasStreams() && !c.backlog.isHalfClosed {
		return c.wait()
	}
	backlogTimeout := backlogTimeoutFactor * c.daemon.opts.DrainTimeout
	if !c.backlog.isHalfClosed {
		if err := c.awaitBacklog(backlogTimeout); !wire.IsTimeout(err) {
			return err
		}
		c.closeWrite()
	}
	return c.awaitBacklog(c.daemon.opts.DrainTimeout)
}

// awaitBacklog waits for a request until the waits add up to limit.
func (c *serverConn) awaitBacklog(limit time.Duration) error {
	began := time.Now()
	c.ReadBounded = true
	if err := c.Socket.SetReadDeadline(began.Add(limit - c.backlog.waited)); err != nil {
		return err
	}
	_, err := c.In.Peek(1)
	c.backlog.waited += time.Since(began)
	return err
}

// closeWrite half-closes the socket.  It sends no TLS close_notify, because unread data would make
// the client's Close reset the connection.
func (c *serverConn) closeWrite() {
	*c.backlog = onewayBacklog{isHalfClosed: true}
	if socket, ok := c.raw.(interface{ CloseWrite() error }); ok {
		_ = socket.CloseWrite() // if this fails, so does the next read
	}
}
