package fsm

import (
	"hash/crc32"
	"slices"
	"time"
)

// topicTxn is the part of a transaction that is about topics.
type topicTxn struct{ *txn }

// do executes a command about topics.
func (t topicTxn) do(c *Command) (r Result) {
	switch c.Kind {
	case KindPutTopic:
		t.putTopic(c)
	case KindAddTopic:
		if _, exists := t.topics.get(c.Name); !exists {
			t.putTopic(c)
			r.Count = 1
		}
	case KindRemoveTopics:
		r.Count = t.removeTopics(c.Names)
	case KindAppend, KindAppendDelayed:
		r = t.append(c, true)
	case KindTransactTopics:
		r = t.transactTopics(c)
	case KindPurge:
		r = t.purge(c.Name, c.Number)
	case KindExpire:
		r.Count = t.expire()
	case KindPutCursor:
		r.Code = t.putCursor(c.Name, c.Cursor)
	case KindAck, KindAckJobs:
		r.Code = t.acknowledge(c)
	case KindFailEvents, KindFailJobs:
		r = t.fail(c)
	case KindBury:
		r = t.bury(c)
	case KindRequeue:
		r = t.requeue(c)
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
	t.markSpared(&changed, c.Limits.Bytes)
	changed.Limits, changed.Settings = c.Limits, c.Settings
	t.retain(&changed)
	t.setTopic(&changed)
}

func (t topicTxn) setTopic(changed *Topic) {
	old, ok := t.topics.get(changed.Name)
	if ok && *old == *changed {
		return
	}
	if ok && changed.First > old.First {
		t.unschedule(changed, Range{old.First, changed.First - 1})
	}
	if !ok {
		t.touch(Subject{Kind: AboutTopic, Name: changed.Name})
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
			t.forgetAllFailures(c)
		}
		t.forgetSpared(old)
		t.topics = t.topics.remove(name)
		t.touch(Subject{Kind: AboutTopic, Name: name})
		t.writes = append(t.writes, Write{Topic: old.Created, Removed: true})
		t.note(Change{Kind: ChangeTopic, Name: name})
	}
	return n
}

// append adds events to a topic.  Result.Number is the offset of the last one, even if it is a
// duplicate.
func (t topicTxn) append(c *Command, checksDelays bool) (r Result) {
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
	fresh, delayed := 0, 0
	var longest time.Duration
	for i := range c.Events {
		e := &c.Events[i]
		if !isNew(e) {
			continue
		}
		fresh++
		if e.Delay > 0 {
			delayed++
			longest = max(longest, e.Delay)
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
	if refusal := old.CheckDelays(t.time, delayed, longest); checksDelays && refusal.Code != OK {
		return refusal
	}
	changed := *old
	s := old.lastSegment() // appendNew replaces it when it is full
	var dueKeys []string
	for i := range c.Events {
		e := &c.Events[i]
		if !isNew(e) {
			continue
		}
		t.appendNew(&changed, &s, Event{ID: e.ID, Key: e.Key, Data: e.Data})
		r.Count++
		r.Number = changed.Last
		if e.ID != "" {
			t.rememberID(idKey(old.Created, e.ID), changed.Last)
		}
		if e.Delay > 0 {
			dueKeys = append(dueKeys, dueKey(t.dueOf(c, e), changed.Last))
		}
	}
	if len(dueKeys) > 0 {
		t.delay(&changed, dueKeys)
	}
	changed.keep(s)
	t.retain(&changed)
	t.setTopic(&changed)
	return r
}

// AppendWhileFull computes the result of a command with events, without changing the state, while
// topics refuse events because a disk is full.  Only a retry of an earlier append succeeds. full is
// false if topics accept events.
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

// appendNew gives an event its offset and time, and adds it to a segment of a topic.
func (t topicTxn) appendNew(topic *Topic, s *Segment, e Event) {
	topic.Last++
	e.Number, e.Time = topic.Last, t.time
	if s.First == 0 || topic.Limits.isFull(s, t.time) {
		topic.keep(*s)
		*s = Segment{First: topic.Last, Begun: t.time}
	}
	w := t.writeTo(topic.Created, s)
	start := len(t.events)
	t.events = AppendEvent(t.events, &e)
	added := t.events[start:]
	w.Data = t.events[start-len(w.Data):] // the write's earlier data directly precedes the new event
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
		if large {
			large = !t.spares(topic, s)
		}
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

// expire drops the events of all topics that are too old, and returns the number of topics affected.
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
		changed = *before
		changed.Delivery = c.Delivery
	} else {
		changed.Schedule = old.delays.filtered(func(number uint64, due int64) bool {
			return number >= changed.Next && due > t.time
		})
	}
	changed.By = subscribedBy(t.txn)
	t.setCursor(old, &changed)
	return OK
}

func (t topicTxn) setCursor(topic *Topic, c *Cursor) {
	old, ok := topic.cursors.get(c.Name)
	changed := *topic
	if !ok || !old.equals(c) {
		changed.cursors = topic.cursors.put(c.Name, c)
	}
	t.setTopic(&changed)
}

// equals compares two states of the same cursor.
func (c *Cursor) equals(other *Cursor) bool {
	sameSettings := c.Delivery == other.Delivery && c.By == other.By
	samePosition := c.Next == other.Next && slices.Equal(c.Acked, other.Acked)
	return sameSettings && samePosition && c.Schedule == other.Schedule && c.letters == other.letters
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
	t.forgetAllFailures(cursor)
	changed := *old
	changed.cursors = old.cursors.remove(name)
	t.setTopic(&changed)
	return 1
}

// cursorFor returns the topic and the cursor that a command is about, or the code that refuses it.
func (t topicTxn) cursorFor(c *Command) (*Topic, *Cursor, Code) {
	topic, ok := t.topics.get(c.Name)
	if !ok {
		return nil, nil, UnknownTopic
	}
	cursor, ok := topic.cursors.get(c.Cursor.Name)
	if !ok {
		return nil, nil, UnknownCursor
	}
	if c.Cursor.Created != 0 && c.Cursor.Created != cursor.Created {
		return nil, nil, OtherCursor
	}
	return topic, cursor, OK
}

// acknowledge notes that events need not be delivered again.
func (t topicTxn) acknowledge(c *Command) Code {
	topic, cursor, code := t.cursorFor(c)
	if code == OK {
		t.settle(topic, new(*cursor), c.Cursor.Acked)
	}
	return code
}

// settle acknowledges events in changed, which must be a copy of the cursor, and stores it.
func (t topicTxn) settle(old *Topic, changed *Cursor, events []Range) {
	scheduled := changed.Schedule.Len()
	for _, r := range events {
		changed.Schedule.removeIn(t.topics.edit, r, false)
	}
	changed.Next = max(changed.Next, old.First) // dropped events need no acknowledgement
	changed.acknowledge(events, old.Last)
	t.forgetFailures(changed, Range{First: 0, Last: changed.Next - 1})
	t.forgetFailures(changed, events...)
	topic := *old
	t.sweepDelays(&topic, scheduled-changed.Schedule.Len())
	t.setCursor(&topic, changed)
}
