package core

import "slices"

// DismissClients drains the present connections of an object's clients as Shutdown would, while the
// daemon goes on accepting new ones.  That includes the Pyro4 clients that have named no object.  It
// returns at once, and areGone reports whether all those connections have ended.
func (d *Daemon) DismissClients(object string) (areGone func() bool) {
	return d.dismiss(func(c *serverConn) bool {
		// A client of Pyro4 that wants no metadata names no object, and may call any.
		named := c.namedObject.Load()
		return named != nil && (*named == object || *named == "")
	})
}

// DismissVisitors ends [DaemonOptions].Forward for good, as Shutdown would, while the daemon goes on
// serving its own objects.  It returns at once, and areGone reports whether the connection of every
// [Visitor] has ended.
func (d *Daemon) DismissVisitors() (areGone func() bool) {
	d.refusesVisitors.Store(true)
	return d.dismiss(func(c *serverConn) bool { return c.isVisitor.Load() })
}

func (d *Daemon) dismiss(selects func(*serverConn) bool) (areGone func() bool) {
	var dismissed []*serverConn
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.conns {
		if !selects(c) {
			continue
		}
		c.dismissed.Store(true)
		c.beginDrainLocked()
		dismissed = append(dismissed, c)
	}
	return func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return !slices.ContainsFunc(dismissed, func(c *serverConn) bool {
			_, isOpen := d.conns[c]
			return isOpen
		})
	}
}

// dismiss drains this connection alone.
func (c *serverConn) dismiss() {
	c.daemon.mu.Lock()
	defer c.daemon.mu.Unlock()
	if _, isOpen := c.daemon.conns[c]; isOpen && !c.dismissed.Swap(true) {
		c.beginDrainLocked()
	}
}

// isDraining reports whether the daemon is shutting down, or has dismissed this connection.
func (c *serverConn) isDraining() bool { return c.daemon.draining.Load() || c.dismissed.Load() }

// beginDrainLocked starts to drain the connection.  An idle connection is woken by the read
// deadline, and a busy one checks isDraining before it next waits.
func (c *serverConn) beginDrainLocked() {
	c.closeWhenIdle()
	announce := c.repeatDrainNotice
	if c.sendNotice.Load() != nil {
		announce = c.announceDrain
	}
	c.daemon.running.Go(announce) // cannot race with Wait: c is still counted in running
}
