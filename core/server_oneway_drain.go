package core

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// A client on a plain connection hears no notice of a shutdown, and would not learn that its oneway
// calls were lost.  So a draining daemon reads on while they come.  Then it closes only its own
// direction, which clients of this project notice before their next call, and reads what is still on
// its way.

// backlogPatience is how long a draining daemon waits for the oneway calls of a plain connection in
// all, as a multiple of DrainTimeout.  A backlog takes none of that time, since it is there to be read.
const backlogPatience = 4

// onewayBacklog is the state of a plain connection that has carried oneway calls.
type onewayBacklog struct {
	waited       time.Duration // for requests, since the daemon drains
	isHalfClosed bool
}

// awaitPlain is wait for a plain connection.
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
	patience := backlogPatience * c.daemon.opts.DrainTimeout
	if !c.backlog.isHalfClosed {
		if err := c.awaitBacklog(patience); !wire.IsTimeout(err) {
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

// closeWrite sends no close_notify, since unread data makes the client's Close reset the connection.
func (c *serverConn) closeWrite() {
	*c.backlog = onewayBacklog{isHalfClosed: true}
	if socket, ok := c.raw.(interface{ CloseWrite() error }); ok {
		_ = socket.CloseWrite() // the next read fails too
	}
}
