package fsm

import "slices"

// putSubscriber stores s.  Its slices must not be shared with the caller.
func (t *txn) putSubscriber(s Subscriber) {
	t.subscribers = t.subscribers.put(s.URI, &s)
	t.noteSubscribers()
}

func (t *txn) noteSubscribers() {
	t.subscribersVersion = t.revision
	t.note(Change{Kind: ChangeSubscribers})
}

// subscribe creates or extends a subscriber, and returns how many patterns are new.
func (t *txn) subscribe(c *Subscriber) int {
	s := Subscriber{URI: c.URI}
	if old, ok := t.subscribers.get(c.URI); ok {
		s = *old
	}
	before := len(s.Patterns)
	s.Patterns = normalTags(slices.Concat(s.Patterns, c.Patterns))
	if len(s.Patterns) == 0 {
		return 0 // a subscriber needs a pattern
	}
	s.Serializer, s.Policy, s.Queue, s.Modified = c.Serializer, c.Policy, c.Queue, t.revision
	if by := subscribedBy(t); by != "" {
		s.By = append(slices.DeleteFunc(slices.Clone(s.By), func(other string) bool { return other == by }), by)
		s.By = s.By[max(0, len(s.By)-maxBy):]
	}
	t.own(&s, c.Owner)
	t.putSubscriber(s)
	return len(s.Patterns) - before
}

// subscribedBy returns the command's actor.
//
// Stored data: it returns "" before format 3, which cannot store the actor.
func subscribedBy(t *txn) string {
	if t.format < 3 {
		return ""
	}
	return t.actor
}

// own makes a node the owner, if it is not the owner yet.
func (t *txn) own(s *Subscriber, owner string) {
	if s.Owner != owner || s.Assigned == 0 {
		s.Previous, s.Owner, s.Assigned = s.Owner, owner, t.revision
	}
}

// unsubscribe removes patterns, or all if none are named, and returns how many it removed.
func (t *txn) unsubscribe(uri string, patterns []string, ifModified uint64) int {
	old, ok := t.subscribers.get(uri)
	if !ok || (ifModified != 0 && ifModified != old.Modified) {
		return 0
	}
	s := *old
	s.Patterns = nil
	if len(patterns) > 0 {
		s.Patterns = missing(old.Patterns, normalTags(patterns))
	}
	n := len(old.Patterns) - len(s.Patterns)
	switch {
	case n == 0:
		return 0
	case len(s.Patterns) == 0:
		t.subscribers = t.subscribers.remove(uri)
		t.noteSubscribers()
	default:
		t.putSubscriber(s)
	}
	return n
}

// assign returns 1 if it changed the owner, else 0.
func (t *txn) assign(a *Assignment) int {
	old, ok := t.subscribers.get(a.Subscriber)
	if !ok || old.Assigned != a.Assigned || old.Owner == a.Owner {
		return 0
	}
	s := *old
	t.own(&s, a.Owner)
	t.putSubscriber(s)
	return 1
}
