package fsm

import (
	"slices"
	"strings"
)

const (
	// objectLog is events.ObjectLog, the Settings of the topics of a replicated Go object.
	objectLog = "log of an object"
	// replicatedPrefix and outboxPrefix begin the names of the topics of a replicated Python object: its
	// log, and the events that its calls have committed and that are not yet published.
	replicatedPrefix = "$replicated."
	outboxPrefix     = "$outbox."
)

// storesObject reports whether the events of a topic are part of the state of a replicated object.
func (t *Topic) storesObject() bool {
	return t.Settings == objectLog || strings.HasPrefix(t.Name, replicatedPrefix) || strings.HasPrefix(t.Name, outboxPrefix)
}

// HasObjectStates reports whether a replicated object has stored anything in a topic.
func (v *View) HasObjectStates() bool {
	for _, topic := range v.topics.all() {
		if topic.storesObject() && topic.Last > 0 {
			return true
		}
	}
	return false
}

// WithoutEvents returns the state with all topics empty, for a backup without their event files.
// The cursors stay, and offsets continue where they were.  So the log of a replicated object shows
// that it has lost its state, and the object does not start empty by itself.
func (v *View) WithoutEvents() *View {
	return v.withEmptyTopics(func(*Topic) bool { return true })
}

// WithoutUserEvents is like [View.WithoutEvents], but keeps the topics that store replicated objects.
func (v *View) WithoutUserEvents() *View {
	return v.withEmptyTopics(func(t *Topic) bool { return !t.storesObject() })
}

// withEmptyTopics drops the events of the topics for which selects returns true.  It forgets their
// ids too, or an event that is published again to replace a lost one would be dropped as a duplicate.
func (v *View) withEmptyTopics(selects func(*Topic) bool) *View {
	next := *v
	var keptPrefixes []string // idKey prefixes of the topics that keep their events
	for _, topic := range v.topics.all() {
		if !selects(topic) {
			keptPrefixes = append(keptPrefixes, idKey(topic.Created, ""))
			continue
		}
		empty := *topic
		empty.First, empty.Bytes, empty.segments = topic.Last+1, 0, tree[uint64, *Segment]{}
		empty.delays = Schedule{}
		empty.changeSchedules(func(s *Schedule) { *s = Schedule{} })
		next.topics = next.topics.put(topic.Name, &empty)
	}
	slices.Sort(keptPrefixes)
	next.eventIDs = eventIDs{}
	for id := range v.eventIDs.all() {
		if _, isKept := slices.BinarySearch(keptPrefixes, idPrefix(id.key)); isKept {
			next.eventIDs.last++
			next.eventIDs.put(next.eventIDs.last, id.key, id.number, v.format)
		}
	}
	return &next
}
