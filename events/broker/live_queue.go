package broker

import (
	"context"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

// maxQueueBytes bounds the memory of one subscriber's queue.
const maxQueueBytes = 16 << 20

// blockHeadroom is the number of events that a queue with the policy Block accepts beyond its
// capacity. Publishers wait only after their events are queued, and one call has up to this many.
const blockHeadroom = protocol.MaxPublishEvents

// maxBlockedBytes replaces the limits of a queue or an outbox for events whose publishers will wait.
// Each of them adds the events of one call to a queue that is already full.
const maxBlockedBytes = 4 * maxQueueBytes

// loss is a gap at one position in a subscriber's events.
type loss struct {
	lost uint64
	gap  string // why an unknown number of further events may be lost; empty if none is
}

func (l *loss) add(more loss) {
	l.lost += more.lost
	if more.gap != "" {
		l.gap = more.gap
	}
}

// queued is a run in a queue.
type queued struct {
	*routed
	before loss // the loss just before the run's first event
}

// queue is the bounded queue of one live subscriber. Its methods are safe for concurrent use.
type queue struct {
	dropped func(reason dropReason, n int)
	wake    chan struct{} // has a token while there may be something to take

	mu          sync.Mutex // guards what follows
	policy      protocol.Policy
	capacity    int
	isWide      bool     // see setWide
	runs        []queued // the queued runs are runs[head:]
	head        int
	count       int              // queued events
	bytes       int              // their size
	after       loss             // what was lost after the last event
	room        notify.Broadcast // woken when there is room again
	fullSince   time.Time        // when publishers began to wait for room; zero if none does
	unreachable bool             // publishers do not wait for an unreachable subscriber
	ended       bool
	endedBy     string // why it ended; empty if the subscriber should fail over
	final       bool   // end or discard was called, so reopen does nothing
}

func newQueue(policy protocol.Policy, capacity int, dropped func(dropReason, int)) *queue {
	return &queue{capacity: max(capacity, 1), policy: policy, dropped: dropped, wake: make(chan struct{}, 1)}
}

// configure changes the limits for later events.
func (q *queue) configure(policy protocol.Policy, capacity int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.policy, q.capacity = policy, max(capacity, 1)
}

// setWide lets the queue hold as many events as any queue may, or ends that. A queue that is smaller than
// the default stays so, because its subscriber prefers recent events to complete ones. With the policy Block,
// publishers wait as they always do.
func (q *queue) setWide(isWide bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isWide = isWide
}

func (q *queue) capacityLocked() int {
	if q.isWide && q.capacity >= protocol.DefaultQueue {
		return protocol.MaxQueue
	}
	return q.capacity
}

// put adds events, and applies the policy if they do not fit. If room is not nil, the publisher
// must wait until it is closed.
func (q *queue) put(e *routed) (room <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return nil
	}
	if q.fitsLocked(e) || q.blocksInsteadLocked(e) {
		q.appendLocked(e)
		return q.roomLocked()
	}
	switch q.policy {
	case protocol.Disconnect:
		q.loseAllLocked(dropFull)
		q.loseLocked(dropFull, e.count)
		q.endLocked("queue full")
	case protocol.DropOldest:
		if excess := e.count - q.capacityLocked(); excess > 0 {
			q.loseAllLocked(dropFull)
			q.loseLocked(dropFull, excess)
			e = e.from(excess)
		}
		for q.count > 0 && !q.fitsLocked(e) {
			q.dropOldestLocked(q.count + e.count - q.capacityLocked())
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

// putAndWait calls put, and returns a function that waits for room, or nil if the publisher need not
// wait.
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

// blocksInsteadLocked reports whether the queue takes a run that does not fit, because it can make
// the publisher wait. That ends once a publisher has waited in vain.
func (q *queue) blocksInsteadLocked(e *routed) bool {
	isFromLog := e.revision > 0
	publisherWaits := q.policy == protocol.Block && !q.unreachable && !isFromLog
	hasWaitedInVain := !q.fullSince.IsZero() && time.Since(q.fullSince) >= protocol.BlockTimeout
	return publisherWaits && !hasWaitedInVain && q.bytes+e.bytes() <= maxBlockedBytes
}

// limitLocked returns the number of events that the queue accepts.
func (q *queue) limitLocked() int {
	if q.policy == protocol.Block {
		return q.capacityLocked() + blockHeadroom
	}
	return q.capacityLocked()
}

func (q *queue) appendLocked(e *routed) {
	q.runs = append(q.runs, queued{routed: e, before: q.after})
	q.after = loss{}
	q.count += e.count
	q.bytes += e.bytes()
	q.signal()
}

// dropOldestLocked drops n events of the first run: at least one, and at most the whole run. The
// loss is reported before the event that is then first.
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

// advanceLocked removes the first n events, which must be in one run, and the loss recorded before
// them.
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

// loseLocked counts n events that did not enter the queue as lost. The subscriber is told even if
// no event follows.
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

// miss records events that were lost before they reached the queue.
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
	loss   // the loss just before the events
	events []*routed
	ended  bool
	reason string // why the queue ended, if it did
}

// isEmpty reports whether there is nothing to tell the subscriber.
func (t *taken) isEmpty() bool { return len(t.events) == 0 && t.loss == (loss{}) && !t.ended }

// take removes and returns the queued events up to the next loss. It takes at most maxEvents, and
// no further run once it has maxBytes.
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
		q.fullSince = time.Time{}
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

// waiting returns the number of queued events.
func (q *queue) waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count
}

// end closes the queue for new events. Queued ones can still be taken.
func (q *queue) end(reason string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.final = true
	q.endLocked(reason)
}

// reopen takes back an end by the policy Disconnect, and reports whether the queue is open.
func (q *queue) reopen() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended && !q.final {
		q.after.gap = q.endedBy // an ended queue does not count what it misses
		q.ended, q.endedBy = false, ""
	}
	return !q.ended
}

func (q *queue) endLocked(reason string) {
	if q.ended {
		return
	}
	q.ended, q.endedBy = true, reason
	q.room.Wake()
	q.signal()
}

// discard closes the queue and drops its events.
func (q *queue) discard(reason dropReason) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.loseAllLocked(reason)
	q.final = true
	q.endLocked("")
}

func (q *queue) fullLocked() bool {
	return !q.ended && !q.unreachable && (q.count >= q.capacity || q.bytes >= maxQueueBytes)
}

// setUnreachable records whether the subscriber is unreachable, and releases waiting publishers if
// it is.
func (q *queue) setUnreachable(absent bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unreachable = absent
	if absent {
		q.room.Wake()
	}
}

func (q *queue) isUnreachable() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.unreachable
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

// roomLocked returns a channel that is closed once the queue has room again. It is nil if the queue
// has room, or its policy is not Block.
func (q *queue) roomLocked() <-chan struct{} {
	if q.policy != protocol.Block || !q.fullLocked() {
		q.fullSince = time.Time{}
		return nil
	}
	if q.fullSince.IsZero() {
		q.fullSince = time.Now()
	}
	return q.room.Channel()
}
