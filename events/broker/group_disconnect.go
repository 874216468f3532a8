package broker

import (
	"slices"
	"time"
)

// Close is called when the subscriber's connection ends.  The leader cannot tell a crash from a
// broken connection.  So if the program is at work on an event, the subscriber stays for
// reclaimGrace, and keeps its events by opening the subscription again.
func (m *member) Close() error {
	if m.startGracePeriod() {
		time.AfterFunc(reclaimGrace, m.remove)
	} else {
		m.remove()
	}
	return nil
}

// startGracePeriod keeps a disconnected subscriber's events for up to reclaimGrace, if it is at work
// on one and can reconnect. It reports whether it did.
func (m *member) startGracePeriod() bool {
	if !m.numbered { // a callback, or a client that has not asked for the numbers of attempts
		return false
	}
	// The subscriber cannot return to a draining node, and remove keeps its events for the next
	// leader.
	if m.draining.Load() {
		return false
	}
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	m.syncLocked(m.cluster.LocalView())
	now := time.Now()
	held := slices.Collect(m.pending.heldBy(m, allEvents))
	isRunning := func(x *pendingDelivery) bool { return x.received && x.isHeld(now) }
	if !slices.ContainsFunc(held, isRunning) {
		return false
	}
	m.awaited = true
	m.awaitsUntil = now.Add(reclaimGrace)
	// Cap the deadlines, so that other subscribers can get the events at the end of the grace period
	// even if remove runs late.
	for _, x := range held {
		x.orphaned = x.orphaned || !x.received
		if x.until.After(m.awaitsUntil) {
			x.until = m.awaitsUntil
		}
	}
	m.freed.Wake() // ends any poll that uses this subscriber's key on another connection
	return true
}

// isAwaited reports whether the subscriber has lost its connection.  It must then open the subscription
// again, although its proxy may have made a new connection unnoticed.
func (m *member) isAwaited() bool {
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	return m.awaited
}

// remove ends the subscriber, and releases its events to others.  It is idempotent.
func (m *member) remove() {
	m.cursors.mu.Lock()
	delete(m.members, m.key)
	m.cursors.mu.Unlock()
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	m.gone = true
	if m.draining.Load() { // the subscriber lives, and reclaims its events from the next leader
		return
	}
	m.syncLocked(m.cluster.LocalView()) // its last acknowledgements may have come through another node
	m.pending.release(m, time.Now())
	m.freed.Wake()
}
