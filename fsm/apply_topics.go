package fsm

import (
	"hash/crc32"
	"slices"
)

// topicTxn is the part of a transaction that is about topics.
type topicTxn struct{ *txn }

// do executes a command about topics.
func (t topicTxn) do(c *Command) (r Result) {
	switch c.Kind {
	case KindPutTopic:
		t.putTopic(c)
	case KindRemoveTopics:
		r.Count = t.removeTopics(c.Names)
	case KindAppend:
		r = t.append(c)
	case KindTransactTopics:
		r = t.transactTopics(c)
	case KindPurge:
		r = t.purge(c.Name, c.Number)
	case KindExpire:
		r.Count = t.expire()
	case KindPutCursor:
		r.Code = t.putCursor(c.Name, c.Cursor)
	case KindAck:
		r.Code = t.acknowledge(c.Name, c.Cursor)
	case KindFailEvents:
		r = t.fail(c)
	case KindRemoveCursor:
		r.Count = t.removeCursor(c.Name, c.Cursor.Name)
	case KindDiskFull:
		if n, ok := t.nodes.get(c.Node.ID); ok && n.Removed {
			r.Code = NodeRemoved // a removed node could never clear the mark
			break
		}
		t.full = t.full.put(c.Node.ID, struct{}{})
	case KindDiskFree:
		t.full = t.full.remove(c.Node.ID)
	}
	return r
}

// putTopic creates a topic, or changes its limits and settings.
func (t topicTxn) putTopic(c *Command) {
	changed := Topic{Name: c.Name, Created: t.revision, First: 1}
	if old, ok := t.topics.get(c.Name); ok {
		changed = *old
	}
	changed.Limits, changed.Settings = c.Limits, c.Settings
	t.retain(&changed)
	t.setTopic(&changed)
}

func (t topicTxn) setTopic(changed *Topic) {
	if old, ok := t.topics.get(changed.Name); ok && *old == *changed {
		return
	}
	t.topics = t.topics.put(changed.Name, changed)
	t.note(Change{Kind: ChangeTopic, Name: changed.Name})
}

func (t topicTxn) removeTopics(names []string) (n int) {
	for _, name := range names {
		old, ok := t.topics.get(name)
		if !ok {
			continue
		}
		n++
		for _, c := range old.cursors.all() {
			t.forgetFailures(c, everyOffset)
		}
		t.topics = t.topics.remove(name)
		t.writes = append(t.writes, Write{Topic: old.Created, Removed: true})
		t.note(Change{Kind: ChangeTopic, Name: name})
	}
	return n
}

// append adds events to a topic.  Result.Number is the offset of the last one, even if it is a
// duplicate.
func (t topicTxn) append(c *Command) (r Result) {
	old, ok := t.topics.get(c.Name)
	if !ok {
		return Result{Code: UnknownTopic}
	}
	isNew := func(e *NewEvent) bool {
		if e.ID == "" {
			return true
		}
		number, known := t.eventIDs.byID.get(idKey(old.Created, e.ID))
		if known {
			r.Number = number
		}
		return !known
	}
	fresh := 0
	for i := range c.Events {
		if isNew(&c.Events[i]) {
			fresh++
		}
	}
	switch {
	case fresh == 0:
		return r
	case c.Expect != 0 && c.Expect != old.Last+1:
		return Result{Code: ConditionFailed, Number: old.Last}
	case t.FullNode() != "":
		return Result{Code: DiskFull, Text: t.FullNode()}
	}
	changed := *old
	var s Segment // the last one, or a new one when that is full
	if old.segments.len() > 0 {
		s = *old.segments.last()
	}
	for i := range c.Events {
		if e := &c.Events[i]; isNew(e) {
			t.appendNew(&changed, &s, e)
			r.Count, r.Number = r.Count+1, changed.Last
		}
	}
	changed.keep(s)
	t.retain(&changed)
	t.setTopic(&changed)
	return r
}

// AppendWhileFull returns the result that a [KindAppend] or [KindTransactTopics] would have, if topics
// refuse events for a full disk.  It then stores nothing, and succeeds only as a retry.
func (v *View) AppendWhileFull(c *Command) (r Result, full bool) {
	if v.FullNode() == "" {
		return r, false
	}
	t := &txn{View: *v}
	s := t.sessions.lookup(c.Session)
	r, done := s.results.get(c.Sequence)
	switch {
	case done:
	case c.Sequence < max(s.floor, c.Floor):
		r = Result{Code: Forgotten}
	default:
		r = topicTxn{t}.do(c)
		r.Revision = v.revision
	}
	return r, true
}

// appendNew adds an event to a segment of a topic.
func (t topicTxn) appendNew(topic *Topic, s *Segment, e *NewEvent) {
	topic.Last++
	if s.First == 0 || topic.Limits.isFull(s, t.time) {
		topic.keep(*s)
		*s = Segment{First: topic.Last, Begun: t.time}
	}
	if e.ID != "" {
		t.eventIDs.add(idKey(topic.Created, e.ID), topic.Last)
	}
	w := t.writeTo(topic.Created, s)
	start := len(t.events)
	t.events = AppendEvent(t.events, &Event{Number: topic.Last, Time: t.time, ID: e.ID, Key: e.Key, Data: e.Data})
	added := t.events[start:]
	w.Data = t.events[start-len(w.Data):] // what it had comes just before
	s.Last, s.Ended = topic.Last, t.time
	s.Bytes += uint64(len(added))
	s.Sum = crc32.Update(s.Sum, castagnoli, added)
	topic.Bytes += uint64(len(added))
}

// writeTo returns the write that appends to a segment.
func (t topicTxn) writeTo(topic uint64, s *Segment) *Write {
	if n := len(t.writes); n > 0 {
		w := &t.writes[n-1]
		if !w.Removed && w.Topic == topic && w.Segment == s.First {
			return w
		}
	}
	t.writes = append(t.writes, Write{Topic: topic, Segment: s.First, Offset: s.Bytes})
	return &t.writes[len(t.writes)-1]
}

// retain enforces the retention limits of a topic.
func (t topicTxn) retain(topic *Topic) {
	l := &topic.Limits
	if l.Events > 0 && topic.Last-topic.First+1 > l.Events {
		topic.First = topic.Last - l.Events + 1
	}
	for topic.segments.len() > 0 {
		_, s := topic.segments.first()
		old := l.Age > 0 && t.time-s.Ended >= int64(l.Age)
		large := l.Bytes > 0 && topic.Bytes > l.Bytes && topic.segments.len() > 1
		if s.Last >= topic.First && !old && !large {
			return
		}
		topic.segments = topic.segments.remove(s.First)
		topic.Bytes -= s.Bytes
		topic.First = max(topic.First, s.Last+1)
		t.writes = append(t.writes, Write{Topic: topic.Created, Segment: s.First, Removed: true})
	}
}

// purge drops the events of a topic before the given number, and counts them.
func (t topicTxn) purge(name string, before uint64) Result {
	old, ok := t.topics.get(name)
	if !ok {
		return Result{Code: UnknownTopic}
	}
	changed := *old
	changed.First = max(old.First, min(before, old.Last+1))
	if changed.First == old.First {
		return Result{}
	}
	t.retain(&changed)
	t.setTopic(&changed)
	return Result{Count: int(changed.First - old.First)}
}

// expire drops the events of all topics that are too old, and returns from how many topics.
func (t topicTxn) expire() (n int) {
	for _, old := range t.topics.all() {
		if !old.Expired(t.time) {
			continue
		}
		n++
		changed := *old
		t.retain(&changed)
		t.setTopic(&changed)
	}
	return n
}

// putCursor creates a cursor, or changes its settings but not its position.
func (t topicTxn) putCursor(topic string, c *Cursor) Code {
	old, ok := t.topics.get(topic)
	if !ok {
		return UnknownTopic
	}
	changed := *c
	changed.Created, changed.Acked = t.revision, nil
	if changed.Next == 0 {
		changed.Next = old.Last + 1
	}
	if before, ok := old.cursors.get(c.Name); ok {
		changed.Created, changed.Next, changed.Acked = before.Created, before.Next, before.Acked
	}
	changed.By = subscribedBy(t.txn)
	t.setCursor(old, &changed)
	return OK
}

func (t topicTxn) setCursor(topic *Topic, c *Cursor) {
	old, ok := topic.cursors.get(c.Name)
	if ok && old.Next == c.Next && old.Delivery == c.Delivery && old.By == c.By && slices.Equal(old.Acked, c.Acked) {
		return
	}
	changed := *topic
	changed.cursors = topic.cursors.put(c.Name, c)
	t.setTopic(&changed)
}

func (t topicTxn) removeCursor(topic, name string) int {
	old, ok := t.topics.get(topic)
	if !ok {
		return 0
	}
	cursor, ok := old.cursors.get(name)
	if !ok {
		return 0
	}
	t.forgetFailures(cursor, everyOffset)
	changed := *old
	changed.cursors = old.cursors.remove(name)
	t.setTopic(&changed)
	return 1
}

// acknowledge notes that events need not be delivered again.
func (t topicTxn) acknowledge(topic string, c *Cursor) Code {
	old, ok := t.topics.get(topic)
	if !ok {
		return UnknownTopic
	}
	before, ok := old.cursors.get(c.Name)
	if !ok {
		return UnknownCursor
	}
	changed := *before
	changed.Next = max(changed.Next, old.First) // what is gone needs no acknowledgement
	changed.acknowledge(c.Acked, old.Last)
	t.forgetFailures(before, Range{First: 0, Last: changed.Next - 1})
	t.forgetFailures(before, c.Acked...)
	t.setCursor(old, &changed)
	return OK
}
