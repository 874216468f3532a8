package broker

import "time"

// Close is called when the subscriber's connection ends.  The leader cannot tell a crash from a
// broken connection.  So if the program is at work on an event, the subscriber stays for
// reclaimGrace, and keeps its events by opening the subscription again.
func (m *member) Close() error {
	if m.awaitReturn() {
		time.AfterFunc(reclaimGrace, m.remove)
	} else {
		m.remove()
	}
	return nil
}

// awaitReturn reports whether the subscriber's events are to be kept, and notes until when.
func (m *member) awaitReturn() bool {
	if !m.numbered { // a callback, or a client of an earlier release
		return false
	}
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	m.syncLocked(m.cluster.LocalView())
	now := time.Now()
	for x := range m.pending.heldBy(m, allEvents) {
		if x.received && x.isHeld(now) {
			m.awaited = true
			m.awaitsUntil = now.Add(reclaimGrace)
			return true
		}
	}
	return false
}

// remove ends the subscriber, and releases its events to others.  It may be repeated.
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
