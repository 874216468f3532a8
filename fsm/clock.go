package fsm

import "slices"

// setClock runs a KindSetClock.  Nothing expires by it: a step of the clock is not elapsed time.
//
// A step forward also advances the timestamps that determine when events and sessions expire.
// Timestamps that users see stay, because they were right.  A step backward clamps every timestamp
// that would lie in the future, so that it starts to age now.  The timestamps in the files of events
// never change, so events from the future stay for one more retention period.  A delayed job waits for
// the rest of its delay, whereas the history of names does age by a step forward.
func (t *txn) setClock(to int64) {
	defer t.edit(t.entries.edit)
	t.edit(0) // the loops below change the trees that they iterate over
	forward := max(to-t.time, 0)
	t.moveExpiry(func(at int64) int64 { return min(at+forward, to) })
	t.shiftSchedules(to - t.time)
	if to < t.time {
		t.clampTimestamps(to)
	}
	t.time = to
}

// moveExpiry replaces the timestamps by which events and sessions expire.
func (t *txn) moveExpiry(move func(at int64) int64) {
	for name, old := range t.topics.all() {
		topic := *old
		for first, s := range old.segments.all() {
			moved := *s
			moved.Begun, moved.Ended = move(s.Begun), move(s.Ended)
			if topic.Limits.Age == 0 && moved.Ended > s.Ended {
				continue // without an age limit the times only measure lag, so they stay
			}
			topic.segments = topic.segments.put(first, &moved)
		}
		t.topics = t.topics.put(name, &topic)
	}
	for id, old := range t.sessions.byID.all() {
		s := *old
		s.used = move(s.used)
		t.sessions.byID = t.sessions.byID.put(id, &s)
	}
}

// clampTimestamps limits the timestamps of members, claims and the history to now.
func (t *txn) clampTimestamps(now int64) {
	for name, old := range t.groups.all() {
		g := *old
		g.Members = slices.Clone(g.Members)
		for i := range g.Members {
			g.Members[i].Since = min(g.Members[i].Since, now)
		}
		t.groups = t.groups.put(name, &g)
	}
	for name, old := range t.locks.all() {
		claims := slices.Clone(old.Claims)
		for i := range claims {
			claims[i].Since = min(claims[i].Since, now)
		}
		t.locks = t.locks.put(name, &Lock{Name: name, Claims: claims})
	}
	changes := slices.Clone(t.history.changes)
	for i := range changes {
		changes[i].Time = min(changes[i].Time, now)
	}
	t.history.changes = changes
}
