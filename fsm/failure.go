package fsm

import (
	"fmt"
	"iter"
	"math"
	"strconv"
	"strings"
	"time"
)

// From format 7 on, the state counts the failed delivery attempts of unacknowledged events.  The
// counts are stored as documents, so that a snapshot needs no new records, and make no [Change].
const (
	failuresFormat = 7
	// failuresPrefix is followed by [Cursor].Created and the offset.  The text is the number of
	// attempts, and then the delay in nanoseconds if a retry was requested.
	failuresPrefix = "event-failure/"
)

// Failure says that the delivery attempts of an event have failed so far.
type Failure struct {
	Number   uint64 // offset of the event
	Attempts int
	// Retry says that the subscriber of the last attempt has given the event back, and that the next
	// attempt must wait for Delay.  Otherwise the subscriber has only timed out or disconnected, and
	// may still be at work.
	Retry bool
	Delay time.Duration
}

// supersedes reports whether f is newer than the stored failure of the same event.
func (f Failure) supersedes(stored Failure) bool {
	if f.Attempts != stored.Attempts {
		return f.Attempts > stored.Attempts
	}
	return f.Retry && !stored.Retry
}

func (f Failure) text() string {
	if f.Retry {
		return fmt.Sprintf("%d %d", f.Attempts, f.Delay)
	}
	return strconv.Itoa(f.Attempts)
}

// failureOf parses a document that [topicTxn.fail] wrote.
func failureOf(d *Document) (f Failure) {
	attempts, delay, retry := strings.Cut(d.Text, " ")
	nanoseconds, _ := strconv.ParseInt(delay, 10, 64)
	f.Number, _ = strconv.ParseUint(d.Name[strings.LastIndexByte(d.Name, '/')+1:], 10, 64)
	f.Attempts, _ = strconv.Atoi(attempts)
	f.Retry, f.Delay = retry, time.Duration(nanoseconds)
	return f
}

// failureName pads the offset, so that the documents of a cursor are sorted by it.
func failureName(c *Cursor, number uint64) string {
	return fmt.Sprintf("%s%d/%020d", failuresPrefix, c.Created, number)
}

// everyOffset is the range of all events.
var everyOffset = Range{First: 0, Last: math.MaxUint64}

// KeepsFailures reports whether the state has the format that takes [KindFailEvents].
func (v *View) KeepsFailures() bool { return v.format >= failuresFormat }

// Failures yields the failures of a cursor's events that were stored after a revision, by offset.
// Each comes with the time at which it was stored, in nanoseconds since 1970.
func (v *View) Failures(c *Cursor, after uint64) iter.Seq2[Failure, int64] {
	return func(yield func(Failure, int64) bool) {
		if !v.hasFailures() {
			return
		}
		for d := range v.failureDocuments(c, everyOffset) {
			if d.Modified > after && !yield(failureOf(d), d.Time) {
				return
			}
		}
	}
}

// hasFailures reports whether any cursor has a failure.  It allocates no name, since every
// acknowledgement asks.
func (v *View) hasFailures() bool {
	for name := range v.documents.from(failuresPrefix) {
		return strings.HasPrefix(name, failuresPrefix)
	}
	return false
}

func (v *View) failureDocuments(c *Cursor, offsets Range) iter.Seq[*Document] {
	return func(yield func(*Document) bool) {
		last := failureName(c, offsets.Last)
		for name, d := range v.documents.from(failureName(c, offsets.First)) {
			if name > last || !yield(d) {
				return
			}
		}
	}
}

// fail runs a KindFailEvents.
func (t topicTxn) fail(c *Command) (r Result) {
	topic, ok := t.topics.get(c.Name)
	if !ok {
		return Result{Code: UnknownTopic}
	}
	cursor, ok := topic.cursors.get(c.Cursor.Name)
	if !ok {
		return Result{Code: UnknownCursor}
	}
	// If every event fails, no acknowledgement ever removes the failures of those that retention drops.
	t.forgetFailures(cursor, Range{First: 0, Last: topic.First - 1})
	for _, f := range c.Failures {
		retained := topic.First <= f.Number && f.Number <= topic.Last
		if !retained || cursor.IsAcked(f.Number) {
			continue
		}
		name := failureName(cursor, f.Number)
		stored, exists := t.documents.get(name)
		if !exists || f.supersedes(failureOf(stored)) {
			t.mark(name, f.text())
			r.Count++
		}
	}
	return r
}

// forgetFailures removes the failures of a cursor's events in the ranges.
func (t topicTxn) forgetFailures(c *Cursor, ranges ...Range) {
	// A state of an earlier format may have failures after a restore.  They stay until the format is
	// raised, because nodes of earlier releases would not remove them.
	if !t.KeepsFailures() || !t.hasFailures() {
		return
	}
	var names []string
	for _, offsets := range ranges {
		for d := range t.failureDocuments(c, offsets) {
			names = append(names, d.Name)
		}
	}
	for _, name := range names {
		t.documents = t.documents.remove(name)
	}
}
