// Package admission is deadline-aware admission control for an object that runs one call at a time.
// It learns the service time of each method, and sheds the calls that cannot finish in time, so that
// an overloaded object spends its capacity on callers who still wait.
//
// A call is checked on arrival, against an optimistic estimate of the backlog, and again until it
// starts.  Estimates may be wrong, so they never shed a call that has no deadline, finds the object
// idle, or can start almost at once.
package admission

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"
)

// ErrOverloaded means that a call was shed before it started.
var ErrOverloaded = errors.New("the call cannot finish before its deadline")

// ErrEvicted means that a waiting call was refused by [Queue.Evict].
var ErrEvicted = errors.New("the server stops before the call's turn")

// Queue tracks the calls of one object.  The zero value is ready, and safe for concurrent use.
type Queue struct {
	// Window is how much estimated work [Ticket.Wait] lets start ahead of the object, to keep a
	// pipeline such as a log full.  With zero, Wait and Done are a FIFO mutex.
	Window time.Duration

	mu       sync.Mutex // guards what follows, and the mutable fields of tickets
	times    serviceTimes
	workers  int           // zero means one
	tickets  int           // calls that were admitted and are not done
	backlog  time.Duration // sum of the shortest service times of admitted calls
	forecast forecast      // expected service time of the admitted calls
	running  *Ticket       // the call that started last, until it is done
	started  int           // calls that have passed Wait and are not done
	work     time.Duration // sum of the costs of the started calls
	progress time.Time     // when a call last ended, or found the queue idle
	lastShed time.Time     // when a call was last shed
	waiting  list.List     // *Ticket values, in the order in which they called Wait
}

// Ticket is an admitted call.  Its owner must call [Ticket.Done].
type Ticket struct {
	queue             *Queue
	method            string
	arrived, deadline time.Time
	foundIdle         bool
	backlog, work     time.Duration // this call's shares of queue.backlog and queue.work
	mean              time.Duration // its method's mean service time when it arrived, or 0
	started, done     bool
	evicted           bool
	place             *list.Element // the ticket's element in queue.waiting, or nil
	decided           chan struct{} // closed when the ticket leaves queue.waiting
}

// SetWorkers sets how many calls can run at once, as reads do on several replicas.
func (q *Queue) SetWorkers(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.workers = n
	q.dispatch(time.Now())
}

// Longest returns the longest recent service time of any method.
func (q *Queue) Longest() (longest time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, s := range q.times {
		longest = max(longest, s.longest)
	}
	return longest
}

// Admit adds a call to the backlog, or returns [ErrOverloaded].  A call that must not be shed, such
// as a one-way call, has a zero deadline.
func (q *Queue) Admit(method string, deadline time.Time) (*Ticket, error) {
	now := time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.newTicket(method, deadline, now)
	mayBeShed := !t.foundIdle && !deadline.IsZero()
	if mayBeShed && q.earliestStart().After(t.latestStart(t.backlog)) {
		q.lastShed = now
		return nil, ErrOverloaded
	}
	q.add(t)
	return t, nil
}

func (q *Queue) hasFreeWorker() bool { return q.tickets < max(q.workers, 1) }

func (q *Queue) newTicket(method string, deadline, now time.Time) *Ticket {
	e := q.times.of(method, now)
	return &Ticket{queue: q, method: method, arrived: now, deadline: deadline, foundIdle: q.hasFreeWorker(), backlog: e.shortest, mean: e.mean}
}

// add counts a call as admitted.
func (q *Queue) add(t *Ticket) {
	if t.foundIdle {
		q.progress = t.arrived
	}
	q.tickets++
	q.backlog += t.backlog
	q.forecast.add(t.mean, 1)
}

// earliestStart returns when a new call could start at best, if no worker is free.  Of several
// running calls, all but the one that started last may be about to end.
func (q *Queue) earliestStart() time.Time {
	workers := max(q.workers, 1)
	rounds := (q.tickets - workers + 1) / workers
	perCall := q.backlog / time.Duration(q.tickets)
	return q.progress.Add(time.Duration(rounds) * perCall)
}

// latestStart returns the last moment at which the call may start.  needs is the expected time from
// its start to its reply.
func (t *Ticket) latestStart(needs time.Duration) time.Time {
	if t.foundIdle {
		needs = 0
	}
	return t.arrived.Add(longestWait(t.budget(), needs))
}

// budget returns how much time the call had when it arrived.
func (t *Ticket) budget() time.Duration { return t.deadline.Sub(t.arrived) }

// unlimited is the slack of a call without a deadline.
const unlimited = 100 * 365 * 24 * time.Hour

// Slack returns how much longer the call may wait to start.  If the result is not positive, the
// caller should shed the call.  delay is the time that the reply needs besides the method, such as a
// commit.  Slack and Cost are for owners that schedule calls themselves instead of using Wait.
func (t *Ticket) Slack(delay time.Duration) time.Duration {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	return t.slack(time.Now(), delay)
}

// slack is [Ticket.Slack] for a caller that holds the queue's lock.  If the result is not positive,
// it assumes that the call will be shed, and updates lastShed.
func (t *Ticket) slack(now time.Time, delay time.Duration) time.Duration {
	if t.deadline.IsZero() {
		return unlimited
	}
	q, budget := t.queue, t.budget()
	overloaded := now.Sub(q.lastShed) < budget
	needs := q.times.of(t.method, now).needs(budget, overloaded)
	slack := t.latestStart(needs + delay).Sub(now)
	if slack <= 0 {
		q.lastShed = now
	}
	return slack
}

// Cost returns a pessimistic estimate of the call's service time, for bounding a batch, or unknown
// if the method has never run.
func (t *Ticket) Cost(unknown time.Duration) time.Duration {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	return t.queue.times.cost(t.method, unknown)
}

// Wait blocks until it is the call's turn.  It returns [ErrOverloaded] as soon as the call can no
// longer finish in time, or the cause of ctx.  Done must follow in any case.
func (t *Ticket) Wait(ctx context.Context) error {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting.Len() == 0 && q.hasRoom(t.arrived) {
		t.start()
		return nil
	}
	t.place, t.decided = q.waiting.PushBack(t), make(chan struct{})
	var err error
	for t.place != nil {
		slack := t.slack(time.Now(), 0)
		if slack <= 0 || err != nil {
			t.dequeue()
			break
		}
		q.mu.Unlock()
		select {
		case <-t.decided:
		case <-time.After(slack):
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		q.mu.Lock()
	}
	if t.evicted {
		return ErrEvicted
	}
	if err == nil && !t.started {
		return ErrOverloaded
	}
	return err
}

// Evict refuses the waiting calls that have a deadline.  Their clients may try another server.
func (q *Queue) Evict() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for place := q.waiting.Front(); place != nil; {
		t := place.Value.(*Ticket)
		place = place.Next()
		if !t.deadline.IsZero() {
			t.evicted = true
			t.dequeue()
		}
	}
}

// hasRoom reports whether another call may start.  The window closes while no call ends, since the
// estimates have then proved too low.
func (q *Queue) hasRoom(now time.Time) bool {
	return q.started < max(q.workers, 1) || (q.work < q.Window && now.Sub(q.progress) < q.Window)
}

func (t *Ticket) start() {
	q := t.queue
	if q.Window > 0 {
		t.work = q.times.cost(t.method, q.Window)
	}
	t.started = true
	q.running = t
	q.started++
	q.work += t.work
}

func (t *Ticket) dequeue() {
	t.queue.waiting.Remove(t.place)
	t.place = nil
	close(t.decided)
}

// dispatch starts or sheds waiting calls while there is room.
func (q *Queue) dispatch(now time.Time) {
	for q.waiting.Len() > 0 && q.hasRoom(now) {
		t := q.waiting.Front().Value.(*Ticket)
		if t.slack(now, min(q.work, q.Window)) > 0 {
			t.start()
		}
		t.dequeue()
	}
}

// NotRun is the argument of [Ticket.Done] for a call without a service time.
const NotRun time.Duration = -1

// Done removes the call from the queue, and records how long its method took.  Calling Done again,
// or on a nil ticket, does nothing.
func (t *Ticket) Done(took time.Duration) {
	if t == nil {
		return
	}
	q, now := t.queue, time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.done {
		return
	}
	t.done = true
	q.tickets--
	q.backlog -= t.backlog
	q.forecast.add(t.mean, -1)
	if q.running == t {
		q.running = nil
	}
	if t.started {
		q.started--
		q.work -= t.work
	}
	if took != NotRun {
		q.progress = now
		q.times.add(t.method, took, now)
	}
	q.dispatch(now)
}
