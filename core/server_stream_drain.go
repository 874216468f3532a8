package core

import (
	"context"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// A draining daemon goes on serving its item streams, which cannot fail over.  They may be endless
// or abandoned, so they get only a grace period.

// streamDrainTimeout replaces a shorter DrainTimeout for a connection with open streams.
const streamDrainTimeout = 5 * time.Second

// drainStreamsLocked starts the grace period.  It ends early enough for a clean shutdown within
// ctx's deadline.
func (d *Daemon) drainStreamsLocked(ctx context.Context) {
	if d.streamGrace != nil || d.closed {
		return
	}
	grace := max(d.opts.StreamLinger, d.opts.DrainTimeout)
	if deadline, ok := ctx.Deadline(); ok {
		grace = min(grace, time.Until(deadline)/10*9-2*d.opts.DrainTimeout)
	}
	d.streamGrace = time.AfterFunc(grace, func() {
		d.streams.close()
		d.mu.Lock()
		defer d.mu.Unlock()
		for c := range d.conns {
			c.closeWhenIdle()
		}
	})
}

// closeWhenIdle sets the drain's deadline.  A request that is still arriving is not cut off, and the
// connection sets the deadline itself afterwards.
func (c *serverConn) closeWhenIdle() { c.SetIdleDeadline(c.raw, c.drainDeadline()) }

// drainDeadline returns when a draining daemon closes the connection, if it stays idle.
func (c *serverConn) drainDeadline() time.Time {
	if c.checksHealth.Load() {
		return time.Now() // a health check has no calls in transit
	}
	timeout := c.daemon.opts.DrainTimeout
	if c.hasStreams() {
		timeout = max(timeout, streamDrainTimeout)
	}
	return time.Now().Add(timeout)
}

func (c *serverConn) hasStreams() bool { return c.daemon.streams.hasOwner(&c.streams) }

// continuesStream reports whether m reads or closes a stream, on a connection that has one.
func (dp *dispatcher) continuesStream(m wire.Message, s python.Serializer) bool {
	if !dp.conn.hasStreams() {
		return false
	}
	r, err := dp.parseRequest(m, s)
	return err == nil && r.Object == daemonID && (r.Method == nextItemMethod || r.Method == closeStreamMethod)
}
