package fsm

import "time"

// jobsFormat is the format from which events can be delayed, and dead letters be requeued.
const jobsFormat = 8

const (
	// MaxDelayed bounds the events of a topic that are not due yet.  A topic also takes no further delay
	// while the [Schedule] of one of its cursors has that many, so an abandoned cursor cannot fill the memory.
	MaxDelayed = 1_000_000
	// MaxScheduled is the size of a [Schedule] from which its cursor takes no requeued events, and the
	// event broker delivers no new ones.  It leaves room for retries while MaxDelayed events wait.
	MaxScheduled = 2 * MaxDelayed

	// leastSweep is the minimum batch size in which a command removes elapsed delays from its topic.
	leastSweep = 64
)

// SchedulesJobs reports whether the state has the format that takes [KindAppendDelayed] and the kinds
// after it.
//
// Stored data: old logs are replayed, and their snapshots written, in a lower format.
func (v *View) SchedulesJobs() bool { return v.format >= jobsFormat }

// Delayed returns the number of events that are not due at the time now.
func (t *Topic) Delayed(now int64) int {
	return t.delays.Len() - t.delays.countDue(now, t.delays.Len())
}

// CheckDelays returns the refusal for count further events with delays up to longest, or a result with
// the code OK.
func (t *Topic) CheckDelays(now int64, count int, longest time.Duration) Result {
	if count == 0 {
		return Result{}
	}
	if t.Limits.Age > 0 && longest > t.Limits.Age {
		return Result{Code: DelayTooLong, Text: t.Limits.Age.String()}
	}
	if excess := t.delays.Len() + count - MaxDelayed; excess > 0 && t.delays.countDue(now, excess) < excess {
		return Result{Code: TooManyWaiting}
	}
	for name, c := range t.cursors.all() {
		if c.Schedule.Len()+count > MaxDelayed {
			return Result{Code: TooManyWaiting, Text: name}
		}
	}
	return Result{}
}

// dueOf returns when an event of a KindAppendDelayed is due.
func (t topicTxn) dueOf(c *Command, e *NewEvent) int64 {
	since := t.time
	if c.Number != 0 {
		since = min(since, int64(c.Number))
	}
	return since + int64(e.Delay)
}

// delay adds new events, given by their dueKeys, to the schedules of a topic and of its cursors.
func (t topicTxn) delay(topic *Topic, keys []string) {
	addTo := func(s *Schedule) {
		for _, key := range keys {
			_, due := parseDueKey(key)
			s.add(t.topics.edit, key, Scheduled{Due: due})
		}
	}
	t.sweepDelays(topic, len(keys))
	addTo(&topic.delays)
	topic.changeSchedules(addTo)
}

// sweepDelays removes a batch of elapsed delays, no smaller than the number of events that the
// command adds or acknowledges.  Removing all at once could stall the log.
func (t topicTxn) sweepDelays(topic *Topic, events int) {
	topic.delays.removeDue(t.topics.edit, t.time, max(events, leastSweep))
}

// unschedule removes the events that a topic has dropped from its schedules, except requeued ones.
func (t topicTxn) unschedule(topic *Topic, dropped Range) {
	remove := func(s *Schedule) { s.removeIn(t.topics.edit, dropped, true) }
	remove(&topic.delays)
	topic.changeSchedules(remove)
}

// shiftSchedules moves all times along with a step of the clock, so that the events wait as long as
// they would have without it.
func (t *txn) shiftSchedules(by int64) {
	shift := func(s *Schedule) { *s = s.shifted(by) }
	for name, old := range t.topics.all() {
		topic := *old
		shift(&topic.delays)
		topic.changeSchedules(shift)
		t.topics = t.topics.put(name, &topic)
	}
}

// changeSchedules applies a change to the schedule of each cursor.  t must be a copy that no view has.
func (t *Topic) changeSchedules(change func(*Schedule)) {
	for name, old := range t.cursors.all() {
		schedule := old.Schedule
		change(&schedule)
		if schedule != old.Schedule {
			changed := *old
			changed.Schedule = schedule
			t.cursors = t.cursors.put(name, &changed)
		}
	}
}
