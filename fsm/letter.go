package fsm

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Letter describes the event that a dead letter is a copy of, and why it failed.
type Letter struct {
	ID           string // the failed event's id
	Topic, Group string
	Number       uint64 // the event's offset in Topic
	Time         int64  // when the event was published
	Attempts     int
	Error        string // the last attempt's error
}

// appendTo encodes a letter as it is stored with its event: the texts with their lengths, and all numbers
// as uvarints.
func (l *Letter) appendTo(b []byte) []byte {
	for _, text := range []string{l.ID, l.Topic, l.Group} {
		b = appendSized(b, text)
	}
	b = binary.AppendUvarint(b, l.Number)
	b = binary.AppendUvarint(b, uint64(l.Time))
	b = binary.AppendUvarint(b, uint64(l.Attempts))
	return appendSized(b, l.Error)
}

// readLetter ignores further bytes, so that a later release can add fields.
func readLetter(r *eventFields) *Letter {
	l := &Letter{ID: string(r.bytes()), Topic: string(r.bytes()), Group: string(r.bytes())}
	l.Number = r.uint()
	l.Time = int64(r.uint())
	l.Attempts = int(min(r.uint(), math.MaxInt32))
	l.Error = string(r.bytes())
	return l
}

// LetterPlace says where a dead letter is stored.
type LetterPlace struct {
	Topic   string
	Created uint64 // [Topic].Created
	Number  uint64
}

// Requeue names a dead letter that is to go back to its cursor.
type Requeue struct {
	Letter uint64 // offset of the letter
	Number uint64 // offset of the original event
	// Stored data: Plain says that the letter was written before format 8, so that the state does not list it as dead.
	Plain bool
}

// letters tracks a cursor's dead letters in the dead-letter topic that it used last.
type letters struct {
	topic   string
	created uint64    // [Topic].Created
	dead    offsetSet // the letters from format 8 on that were not requeued
	plain   offsetSet // the letters from before format 8 that were requeued
}

// in returns l if it tracks the topic dead, and otherwise an empty record for that topic.
func (l letters) in(dead *Topic) letters {
	if l.created != dead.Created {
		return letters{topic: dead.Name, created: dead.Created}
	}
	return l
}

// DeadLetters returns the name of the topic that has the dead letters of a cursor, or "".  It also counts
// the letters from format 8 on that this topic retains, and that were not requeued.
func (v *View) DeadLetters(c *Cursor) (topic string, count uint64) {
	dead, ok := v.topics.get(c.letters.topic)
	if !ok || dead.Created != c.letters.created {
		return c.Dead, 0
	}
	return dead.Name, c.letters.dead.countFrom(dead.First)
}

// CanRequeue reports whether a letter in a dead-letter topic is still dead for a cursor.
func (c *Cursor) CanRequeue(dead *Topic, r Requeue) bool {
	if r.Letter < dead.First || r.Letter > dead.Last {
		return false
	}
	known := c.letters.in(dead)
	if r.Plain {
		return !known.plain.has(r.Letter)
	}
	return known.dead.has(r.Letter)
}

// Life returns the offset of the letter from which an event was requeued, or 0.  It distinguishes the
// attempts after a requeue from those before.
func (x Scheduled) Life() uint64 {
	if x.Letter == nil {
		return 0
	}
	return x.Letter.Number
}

// bury runs a KindBury.
func (t topicTxn) bury(c *Command) Result {
	topic, cursor, code := t.cursorFor(c)
	if code != OK {
		return Result{Code: code}
	}
	if c.Letter == nil || len(c.Events) != 1 {
		return Result{Code: ConditionFailed}
	}
	number := c.Letter.Number
	scheduled, _ := cursor.Schedule.Get(number)
	if !topic.IsPending(cursor, number) || scheduled.Life() != c.Expect {
		return Result{}
	}
	old, ok := t.topics.get(c.Cursor.Dead)
	if !ok {
		return Result{Code: UnknownTopic, Text: c.Cursor.Dead}
	}
	if node := t.FullNode(); node != "" {
		return Result{Code: DiskFull, Text: node}
	}

	dead := *old
	segment := dead.lastSegment()
	id := fmt.Sprintf("%d/%d", cursor.Created, number)
	if scheduled.Letter != nil { // an earlier letter has that id
		id = fmt.Sprintf("%s/%d", id, t.revision)
	}
	t.appendNew(&dead, &segment, Event{ID: id, Key: c.Events[0].Key, Data: c.Events[0].Data, Letter: c.Letter})
	dead.keep(segment)
	t.retain(&dead)
	t.setTopic(&dead)

	// Stored data: look the topic up again.  An early release let a topic be its own dead-letter topic, in which
	// case it has just changed.
	topic, cursor, _ = t.cursorFor(c)
	changed := *cursor
	changed.letters = cursor.letters.in(&dead)
	changed.letters.dead.removeBefore(dead.First)
	changed.letters.dead.add(dead.Last)
	t.settle(topic, &changed, []Range{{number, number}})
	return Result{Count: 1, Number: dead.Last}
}

// requeue runs a KindRequeue.
func (t topicTxn) requeue(c *Command) (r Result) {
	topic, cursor, code := t.cursorFor(c)
	if code != OK {
		return Result{Code: code}
	}
	dead, ok := t.topics.get(c.Cursor.Dead)
	if !ok || dead.Created != c.Number {
		return Result{Code: UnknownTopic, Text: c.Cursor.Dead}
	}
	if cursor.Schedule.Len()+len(c.Requeues) > MaxScheduled {
		return Result{Code: TooManyWaiting, Text: cursor.Name}
	}
	changed := *cursor
	changed.letters = cursor.letters.in(dead)
	for _, x := range c.Requeues {
		// Stored data: before format 8 a letter and its acknowledgement were two commands, so its event may still be pending.
		isFinished := x.Number <= topic.Last && changed.IsAcked(x.Number)
		if !isFinished || !changed.CanRequeue(dead, x) {
			continue
		}
		if x.Plain {
			changed.letters.plain.add(x.Letter)
		} else {
			changed.letters.dead.remove(x.Letter)
		}
		place := &LetterPlace{dead.Name, dead.Created, x.Letter}
		changed.Schedule.put(t.topics.edit, x.Number, Scheduled{Due: t.time, Letter: place})
		r.Count++
	}
	if r.Count > 0 {
		t.setCursor(topic, &changed)
		t.reason = fmt.Sprintf("dead letters of the group %s: %d", cursor.Name, r.Count)
		t.note(Change{Kind: ChangeRequeued, Name: topic.Name})
	}
	return r
}
