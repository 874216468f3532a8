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
	// attempts, and then the delay in nanoseconds if a retry was requested.  For a running attempt,
	// runningWord precedes the delay.
	failuresPrefix = "event-failure/"
	runningWord    = "running "
)

// Failure records the failed delivery attempts of an event.
type Failure struct {
	Number   uint64 // offset of the event
	Attempts int
	// Retry says that the subscriber of the last attempt has given the event back, and that the next
	// attempt must wait for Delay.  Otherwise the subscriber has only timed out or disconnected, and
	// may still be at work.
	Retry bool
	Delay time.Duration
	// Running means that the last attempt is still in progress, and only the earlier ones have
	// failed.  A new leader reserves the event for its subscriber for the duration Delay.  Delay is 0
	// if the subscriber has released the event.
	Running bool
}

// supersedes reports whether f is newer than the stored failure of the same event.
func (f Failure) supersedes(stored Failure) bool {
	if f.Attempts != stored.Attempts {
		return f.Attempts > stored.Attempts
	}
	if stored.Running {
		return f != stored
	}
	return f.Retry && !stored.Retry
}

func (f Failure) text() string {
	if f.Running {
		return fmt.Sprintf("%d %s%d", f.Attempts, runningWord, f.Delay)
	}
	if f.Retry {
		return fmt.Sprintf("%d %d", f.Attempts, f.Delay)
	}
	return strconv.Itoa(f.Attempts)
}

// failureOf parses a document that [topicTxn.fail] wrote.
func failureOf(d *Document) (f Failure) {
	attempts, delay, hasDelay := strings.Cut(d.Text, " ")
	delay, f.Running = strings.CutPrefix(delay, runningWord)
	nanoseconds, _ := strconv.ParseInt(delay, 10, 64)
	f.Number = offsetOfFailure(d)
	f.Attempts, _ = strconv.Atoi(attempts)
	f.Retry, f.Delay = hasDelay && !f.Running, time.Duration(nanoseconds)
	return f
}

func offsetOfFailure(d *Document) uint64 {
	number, _ := strconv.ParseUint(d.Name[strings.LastIndexByte(d.Name, '/')+1:], 10, 64)
	return number
}

// failureName pads the offset, so that the documents of a cursor are sorted by it.
func failureName(c *Cursor, number uint64) string {
	return fmt.Sprintf("%s%d/%020d", failuresPrefix, c.Created, number)
}

// everyOffset is the range of all events.
var everyOffset = Range{First: 0, Last: math.MaxUint64}

// keepsFailures reports whether the state has the format that takes [KindFailEvents].
//
// Stored data: old logs are replayed in a lower format.
func (v *View) keepsFailures() bool { return v.format >= failuresFormat }

// Failures yields the failures of a cursor's events that were stored after a revision, sorted by
// offset.  Each comes with the time at which it was stored, in nanoseconds since 1970.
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

// hasFailures reports whether any cursor has a failure.  It does not allocate, since it runs for
// every acknowledgement.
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

// fail runs a KindFailEvents or KindFailJobs.
func (t topicTxn) fail(c *Command) (r Result) {
	topic, cursor, code := t.cursorFor(c)
	if code != OK {
		return Result{Code: code}
	}
	// Remove the failures of events that retention has dropped.  Acknowledgements do that too, but
	// there are none if every event fails.
	t.forgetFailures(cursor, Range{First: 0, Last: topic.First - 1})
	changed := *cursor
	for _, f := range c.Failures {
		if !topic.IsPending(&changed, f.Number) || !t.isNewFailure(&changed, f) {
			continue
		}
		r.Count++
		if f.Retry && c.Kind == KindFailJobs {
			t.scheduleRetry(&changed, f)
		} else {
			t.mark(failureName(cursor, f.Number), f.text())
		}
	}
	t.setCursor(topic, &changed)
	return r
}

// isNewFailure reports whether f is newer than all that is stored about its event.
func (t topicTxn) isNewFailure(c *Cursor, f Failure) bool {
	if x, ok := c.Schedule.Get(f.Number); ok && f.Attempts <= x.Attempts {
		return false
	}
	stored, exists := t.documents.get(failureName(c, f.Number))
	return !exists || f.supersedes(failureOf(stored))
}

// scheduleRetry moves an event into the schedule of c, which must be a copy of the stored cursor.
func (t topicTxn) scheduleRetry(c *Cursor, f Failure) {
	x, _ := c.Schedule.Get(f.Number)
	x.Due, x.Attempts = t.time+int64(f.Delay), f.Attempts
	if c.Tries > 0 && f.Attempts >= c.Tries {
		x.Due = t.time // no attempts are left, so the event is due for the dead-letter topic now
	}
	c.Schedule.put(t.topics.edit, f.Number, x)
	t.documents = t.documents.remove(failureName(c, f.Number))
}

// forgetAllFailures removes the failures of a cursor that is removed.
func (t topicTxn) forgetAllFailures(c *Cursor) {
	t.forgetFailures(&Cursor{Created: c.Created}, everyOffset)
}

// forgetFailures removes the failures of a cursor's events in the ranges, except those of scheduled
// events, which are still pending.
func (t topicTxn) forgetFailures(c *Cursor, ranges ...Range) {
	// A state of an earlier format may have failures after a restore.  They stay until the format is
	// raised, because nodes of earlier releases would not remove them.
	if !t.keepsFailures() || !t.hasFailures() {
		return
	}
	var names []string
	for _, offsets := range ranges {
		for d := range t.failureDocuments(c, offsets) {
			if !c.Schedule.has(offsetOfFailure(d)) {
				names = append(names, d.Name)
			}
		}
	}
	for _, name := range names {
		t.documents = t.documents.remove(name)
	}
}
