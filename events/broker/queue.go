package broker

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/notify"
)

// maxQueueBytes bounds the memory of one subscriber's queue.
const maxQueueBytes = 16 << 20

// blockHeadroom is how many events beyond its capacity a queue with the policy Block takes.
// Publishers wait after they have published, and one call publishes up to this many events.
const blockHeadroom = protocol.MaxPublishEvents

// loss is what a subscriber missed at one place.
type loss struct {
	lost uint64
	gap  string // why an unknown number of events may be lost, too; empty if none is
}

func (l *loss) add(more loss) {
	l.lost += more.lost
	if more.gap != "" {
		l.gap = more.gap
	}
}

// queued is events in a queue.
type queued struct {
	*routed
	before loss // what was lost before the first one
}

// queue holds the events of one subscriber until it takes them. Its methods are safe for concurrent
// use.
type queue struct {
	dropped func(reason dropReason, n int)
	wake    chan struct{} // has a token while there may be something to take

	mu          sync.Mutex // guards what follows
	policy      protocol.Policy
	capacity    int
	runs        []queued // those from head on hold the events that wait
	head        int
	count       int              // events that wait
	bytes       int              // that the runs occupy
	after       loss             // what was lost after the last event
	room        notify.Broadcast // woken when there is room again
	unreachable bool             // the subscriber is unreachable, so publishers do not wait for it
	ended       bool
	endedBy     string // why it ended; empty if the subscriber is to go elsewhere
}

func newQueue(policy protocol.Policy, capacity int, dropped func(dropReason, int)) *queue {
	return &queue{capacity: max(capacity, 1), policy: policy, dropped: dropped, wake: make(chan struct{}, 1)}
}

// configure changes the bounds for events to come.
func (q *queue) configure(policy protocol.Policy, capacity int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.policy, q.capacity = policy, max(capacity, 1)
}

// put adds events, or does what the policy says if there is no room for them. The
// publisher has to wait until room is closed, if that is not nil.
func (q *queue) put(e *routed) (room <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return nil
	}
	if q.fitsLocked(e) {
		q.appendLocked(e)
		return q.roomLocked()
	}
	switch q.policy {
	case protocol.Disconnect:
		q.loseAllLocked(dropFull)
		q.loseLocked(dropFull, e.count)
		q.endLocked("queue full")
	case protocol.DropOldest:
		if excess := e.count - q.capacity; excess > 0 {
			q.loseAllLocked(dropFull)
			q.loseLocked(dropFull, excess)
			e = e.from(excess)
		}
		for q.count > 0 && !q.fitsLocked(e) {
			q.dropOldestLocked(q.count + e.count - q.capacity)
		}
		q.appendLocked(e)
	default:
		n := min(q.limitLocked()-q.count, e.count)
		if n > 0 && q.bytes+e.bytes() <= maxQueueBytes {
			q.appendLocked(e.first(n))
		} else {
			n = 0
		}
		q.loseLocked(dropFull, e.count-n)
	}
	return q.roomLocked()
}

// putAndWait is put for a [router].
func (q *queue) putAndWait(e *routed) wait {
	room := q.put(e)
	if room == nil {
		return nil
	}
	return func(ctx context.Context) {
		select {
		case <-room:
		case <-ctx.Done():
		}
	}
}

// fitsLocked reports whether there is room for all events of a run.
func (q *queue) fitsLocked(e *routed) bool {
	return q.count+e.count <= q.limitLocked() && q.bytes+e.bytes() <= maxQueueBytes
}

// limitLocked returns how many events the queue takes.
func (q *queue) limitLocked() int {
	if q.policy == protocol.Block {
		return q.capacity + blockHeadroom
	}
	return q.capacity
}

func (q *queue) appendLocked(e *routed) {
	q.runs = append(q.runs, queued{routed: e, before: q.after})
	q.after = loss{}
	q.count += e.count
	q.bytes += e.bytes()
	q.signal()
}

// dropOldestLocked loses the first n events, at least one, of the first run, or all of that run.
// The loss is told before the event that is the first one then.
func (q *queue) dropOldestLocked(n int) {
	first := &q.runs[q.head]
	before := first.before
	n = min(max(n, 1), first.count)
	q.advanceLocked(n)
	q.dropped(dropFull, n)
	before.lost += uint64(n)
	if q.count > 0 {
		before.add(q.runs[q.head].before)
		q.runs[q.head].before = before
	} else {
		before.add(q.after)
		q.after = before
	}
	q.signal()
}

// advanceLocked removes the first n events, which are in one run, and what is known of a loss
// before them.
func (q *queue) advanceLocked(n int) {
	first := &q.runs[q.head]
	q.count -= n
	q.bytes -= first.bytes()
	if n < first.count {
		*first = queued{routed: first.from(n)}
		q.bytes += first.bytes()
		return
	}
	*first = queued{}
	q.head++
	switch {
	case q.head == len(q.runs):
		q.runs, q.head = q.runs[:0], 0
	case q.head >= 1024 && q.head > len(q.runs)/2:
		n := copy(q.runs, q.runs[q.head:])
		clear(q.runs[n:])
		q.runs, q.head = q.runs[:n], 0
	}
}

// loseLocked drops n events that the queue does not hold. A subscriber that gets no event after
// them is told nevertheless.
func (q *queue) loseLocked(reason dropReason, n int) {
	q.after.lost += uint64(n)
	q.dropped(reason, n)
	q.signal()
}

func (q *queue) loseAllLocked(reason dropReason) {
	var all loss
	for _, e := range q.runs[q.head:] {
		all.add(e.before)
	}
	all.add(q.after)
	q.after = all
	if q.count > 0 {
		q.loseLocked(reason, q.count)
	}
	q.runs, q.head, q.count, q.bytes = nil, 0, 0, 0
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// miss tells the subscriber that it did not get events that were on their way to it.
func (q *queue) miss(l loss) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.after.add(l)
	if l.lost > 0 {
		q.dropped(dropLate, int(l.lost))
	}
	q.signal()
}

// taken is what a subscriber gets from its queue.
type taken struct {
	loss   // before the events
	events []*routed
	ended  bool
	reason string // why, when it ended
}

// isEmpty reports whether the subscriber learns nothing from it.
func (t *taken) isEmpty() bool { return len(t.events) == 0 && t.loss == (loss{}) && !t.ended }

// take returns the events that wait, up to the next loss. It takes at most maxEvents, and no
// further run once it has maxBytes.
func (q *queue) take(into []*routed, maxEvents, maxBytes int) taken {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := taken{events: into[:0]}
	for bytes := 0; q.count > 0 && maxEvents > 0 && bytes < maxBytes; {
		first := q.runs[q.head]
		if len(t.events) == 0 {
			t.loss = first.before
		} else if first.before != (loss{}) {
			break
		}
		e := first.first(min(first.count, maxEvents))
		q.advanceLocked(e.count)
		maxEvents -= e.count
		bytes += len(e.messages)
		t.events = append(t.events, e)
	}
	if q.count == 0 && len(t.events) == 0 {
		t.loss, q.after = q.after, loss{}
	}
	t.ended = q.ended && q.count == 0 && q.after == (loss{})
	t.reason = q.endedBy
	if q.count > 0 || q.after != (loss{}) || t.ended {
		q.signal()
	}
	if !q.fullLocked() {
		q.room.Wake()
	}
	return t
}

// wait returns when there may be something to take, after at most d, or when ctx ends.
func (q *queue) wait(ctx context.Context, d time.Duration) {
	select {
	case <-q.wake:
		return
	default:
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-q.wake:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// waiting returns how many events wait.
func (q *queue) waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
}

// end makes the queue take nothing more. What waits can still be taken.
func (q *queue) end(reason string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.endLocked(reason)
}

func (q *queue) endLocked(reason string) {
	if q.ended {
		return
	}
	q.ended, q.endedBy = true, reason
	q.room.Wake()
	q.signal()
}

// discard ends the queue and drops what waits.
func (q *queue) discard(reason dropReason) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.loseAllLocked(reason)
	q.endLocked("")
}

func (q *queue) fullLocked() bool {
	return !q.ended && !q.unreachable && (q.count >= q.capacity || q.bytes >= maxQueueBytes)
}

// setUnreachable notes whether the subscriber is unreachable, and lets publishers go on if it is.
func (q *queue) setUnreachable(absent bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.unreachable = absent; absent {
		q.room.Wake()
	}
}

// blocks reports whether publishers wait for the queue when it is full.
func (q *queue) blocks() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.policy == protocol.Block
}

// isFull reports whether publishers have to wait for the queue now.
func (q *queue) isFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.policy == protocol.Block && q.fullLocked()
}

// roomLocked returns a channel that is closed once the queue has room again; nil if it has room, or
// if its policy lets nobody wait.
func (q *queue) roomLocked() <-chan struct{} {
	if q.policy != protocol.Block || !q.fullLocked() {
		return nil
	}
	return q.room.Channel()
}
