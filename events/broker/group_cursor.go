package broker

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/outcomes"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

const (
	leadershipPoll = 100 * time.Millisecond // delay until a node notices that it has lost the leadership
	sweepPoll      = 10 * time.Second       // delay until it forgets removed subscriptions

	// reclaimGrace is how long a leader keeps unacknowledged events for the subscribers that got
	// them from its predecessor, or over a connection that has broken.  It covers their keepalive
	// timeout and their backoff.
	reclaimGrace = 3 * time.Second

	maxTries        = 1_000_000
	deadLetterRetry = 10 * time.Second // delay before a failed write to a dead-letter topic is retried
)

// cursors holds the durable subscriptions that this node serves while it is the leader. Only the
// leader knows which subscriber holds which event. Acknowledgements and failed attempts are in the
// replicated state, so the next leader redelivers only what is unacknowledged, and continues the
// count of attempts.
type cursors struct {
	*durable
	problems atomic.Pointer[[]Problem] // result of the latest health check; nil on a follower
	stopping atomic.Bool               // the node is shutting down, and begins no durable callback
	draining atomic.Bool               // the node is closing its connections, and acts as a follower
	pushing  atomic.Int64              // the push consumers that have not ended

	countJobs func(outcomes.Subject, outcomes.Update) // see [Options].CountJobs; may be nil

	mu         sync.Mutex
	all        map[cursorID]*cursor
	members    map[string]*member // keyed by member.key
	leadership chan struct{}      // closed when this node steps down; nil on a follower
	inherited  *fsm.View          // the state when the leadership began; nil after graceEnd
	ledSince   time.Time
	graceEnd   time.Time
}

type cursorID struct{ topic, name string }

// cursor distributes the events of one durable subscription among its subscribers.
type cursor struct {
	*cursors
	id      cursorID
	deposed chan struct{} // cursors.leadership when the cursor was created
	// Until reservedUntil, the events up to the offset reserved can only be reclaimed.
	reserved      uint64
	reservedUntil time.Time
	saving        atomic.Bool // startSaving has a commit in flight
	losing        sync.Mutex  // see readRequeued

	mu      sync.Mutex // guards what follows
	pending pendingSet
	freed   notify.Broadcast // woken when an event becomes available before its deadline
	idle    int              // subscribers that wait for events
	health  health
	// awaitsUntil is the end of the grace period of the subscriber that has most recently lost its
	// connection.
	awaitsUntil time.Time
}

// member is a subscriber of a durable subscription.
type member struct {
	*cursor
	memberOptions
	key    string // its key in cursors.members
	joined time.Time
	grant  *grant
	gone   bool // the subscriber was removed; guarded by cursor.mu
	// awaited means that the subscriber's connection has ended, and its events are kept until it
	// returns. It is guarded by cursor.mu.
	awaited bool
	ahead   *readAhead // nil for a subscriber that takes events in batches
	// notBefore is the earliest time at which the subscriber gets an event. It may be the restarted
	// program of a subscriber whose events are still kept, and would otherwise get later events
	// before those. It is guarded by cursor.mu.
	notBefore time.Time
	tokenFor  uint64 // [fsm.Cursor].Created if it has got a token, else 0.  cursor.mu guards it.

	requests atomic.Int32 // number of polls and extensions in progress
	heard    atomic.Int64 // when the last poll or extension ended, as a duration since joined
}

func (m *member) isCallback() bool { return m.ahead != nil }

func (m *member) beginRequest() { m.requests.Add(1) }

func (m *member) endRequest() {
	m.heard.Store(int64(time.Since(m.joined)))
	m.requests.Add(-1)
}

// isSilent reports whether a subscriber has neither polled nor extended a job for its ackWait.  The connection
// of a frozen process stays open, so it proves nothing.
func (m *member) isSilent() bool {
	if m.isCallback() || m.requests.Load() > 0 {
		return false
	}
	heard := m.joined.Add(time.Duration(m.heard.Load()))
	return time.Since(heard) > m.ackWait
}

// memberOptions describe a subscriber.
type memberOptions struct {
	ackWait  time.Duration // how long it may hold an event
	receipts bool          // it reports which events its program has received
	numbered bool          // it wants the number of each attempt
	address  string        // where it connects from, or the URI of a callback
	name     string        // the display name that it has sent; may be empty
	identity string        // its authenticated name; may be empty

	wantsToken   bool // see tokenOf
	wantsLetters bool // it can decode the details of dead letters
}

// join adds a subscriber to a subscription.
func (c *cursor) join(o memberOptions) (*member, error) {
	var random [16]byte
	rand.Read(random[:])
	m := &member{cursor: c, key: hex.EncodeToString(random[:]), memberOptions: o, joined: time.Now(), grant: &grant{topics: []string{c.id.topic}}}
	c.cursors.mu.Lock()
	defer c.cursors.mu.Unlock()
	switch {
	case c.leadership != c.deposed:
		return nil, errNotLeader
	case len(c.members) >= maxStreams:
		return nil, python.PyroError.New("this node has %d durable subscribers already, which is the most", maxStreams)
	}
	c.members[m.key] = m
	return m, nil
}

// member returns the subscriber with that key, or nil.
func (cs *cursors) member(key string) *member {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.members[key]
}

// errNotLeader means that this node is not the leader, or no longer.
var errNotLeader = errors.New("events: this node is not the leader")

// follow runs the push consumers and the health checks while this node is the leader, and drops the
// delivery state when it steps down.
func (cs *cursors) follow(proxy core.ProxyOptions) {
	callbacks := &pushConsumers{cursors: cs, proxy: proxy, all: map[pushConsumerID]*pushConsumer{}}
	defer cs.stepDown()
	for reconciled, swept := (time.Time{}), (time.Time{}); ; {
		period := leadershipPoll
		if !cs.cluster.LocalView().HasTopics() {
			period = pushPoll
		}
		if !deadline.WaitTick(cs.ctx, period) {
			return
		}
		if !cs.leads() {
			cs.stepDown()
		}
		cs.saveAll()
		if time.Since(reconciled) > pushPoll-leadershipPoll/2 {
			cs.check(callbacks.reconcile())
			reconciled = time.Now()
		}
		if time.Since(swept) >= sweepPoll {
			cs.sweep()
			cs.sweepDocuments()
			swept = time.Now()
		}
	}
}

// list returns the cursors that this node has.
func (cs *cursors) list() []*cursor {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.Collect(maps.Values(cs.all))
}

// saveAll starts to commit the unsaved failures and marks of all cursors, which the next leader
// needs.
func (cs *cursors) saveAll() {
	for _, c := range cs.list() {
		c.startSaving()
	}
}

// leads reports whether this node is the leader, and notes since when.
func (cs *cursors) leads() bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.leadsLocked()
}

func (cs *cursors) leadsLocked() bool {
	if !cs.isRunning() || !cs.cluster.IsLeader() || cs.draining.Load() {
		return false
	}
	if cs.leadership == nil {
		cs.leadership, cs.all, cs.members = make(chan struct{}), map[cursorID]*cursor{}, map[string]*member{}
		cs.inherited, cs.ledSince = cs.cluster.LocalView(), time.Now()
		cs.graceEnd = cs.ledSince.Add(reclaimGrace)
	} else if time.Now().After(cs.graceEnd) {
		cs.inherited = nil
	}
	return true
}

func (cs *cursors) stepDown() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.leadership != nil {
		close(cs.leadership)
		cs.leadership, cs.all, cs.members, cs.inherited = nil, nil, nil, nil
		cs.problems.Store(nil)
	}
}

// sweep drops the cursors of removed subscriptions.
func (cs *cursors) sweep() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	v := cs.cluster.LocalView() // has every subscription in cs.all, unless it was removed
	maps.DeleteFunc(cs.all, func(id cursorID, _ *cursor) bool {
		t, _ := v.Topic(id.topic)
		_, ok := t.Cursor(id.name)
		return !ok
	})
}

// get returns the cursor of a subscription, and creates it if necessary. On a follower the error is
// errNotLeader.
func (cs *cursors) get(id cursorID) (*cursor, error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !cs.leadsLocked() {
		return nil, errNotLeader
	}
	c := cs.all[id]
	if c == nil {
		c = &cursor{cursors: cs, id: id, deposed: cs.leadership}
		c.pending.ledSince = cs.ledSince
		if cs.inherited != nil {
			t, _ := cs.inherited.Topic(id.topic)
			if _, existed := t.Cursor(id.name); existed {
				c.reserved, c.reservedUntil = t.Last, cs.graceEnd
			}
		}
		cs.all[id] = c
	}
	return c, nil
}

// syncLocked updates the cursor from a view, and counts the events that the topic has dropped. It
// returns false if the subscription was removed.
func (c *cursor) syncLocked(v *fsm.View) bool {
	created, lost, wakeups := c.pending.cursor.Created, c.pending.lost, c.pending.wakeups
	known := c.pending.sync(v, c.id.topic, c.id.name)
	if v.Revision() == c.pending.revision && c.pending.cursor.Schedule.Len() > 0 {
		c.pending.clock = clockReading{cluster: c.timeOf(v), local: time.Now()}
	}
	if c.pending.cursor.Created != created {
		c.health, lost = health{}, 0
	}
	if n := c.pending.lost - lost; n > 0 {
		c.countLossLocked(n)
	}
	if c.pending.wakeups != wakeups {
		c.freed.Wake()
	}
	return known
}

func (c *cursor) countLossLocked(events uint64) {
	c.counters.lost.Add(events)
	c.health.noteLoss(events, time.Now())
}

// delivery is an event on its way to a subscriber.
type delivery struct {
	fsm.Event
	lost    uint64 // events lost before it
	confirm bool   // the subscriber sends the receipt before its program gets the event
	attempt int    // number of this attempt, from 1
}

// take assigns up to most events to a subscriber. If none is available, it waits for one, and
// returns none after wait.
func (c *cursor) take(ctx context.Context, m *member, most int, wait time.Duration) ([]delivery, error) {
	c.arrivals.expect(c.id.topic)
	defer c.arrivals.leave(c.id.topic)
	over := time.NewTimer(wait)
	defer over.Stop()
	for {
		// Get the channel before the view, or an event that arrives in between would not end the wait.
		more := c.arrivals.next(c.id.topic)
		view, err := c.cluster.LeaseView(ctx)
		if err != nil {
			return nil, unavailable(err)
		}
		events, again, err := c.tryTake(ctx, view, m, most)
		if err != nil || len(events) > 0 {
			return events, err
		}
		c.addIdle(1)
		done := false
		select {
		case <-more:
		case <-again.freed:
		case <-again.later:
		case <-over.C:
			done = true
		case <-c.deposed:
			err = errNotLeader
		case <-ctx.Done():
			err = ctx.Err()
		}
		c.addIdle(-1)
		if done || err != nil {
			return nil, err
		}
	}
}

func (c *cursor) addIdle(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle += n
}

// wakeup holds the channels that tell a waiting subscriber to try again.
type wakeup struct {
	freed <-chan struct{}
	later <-chan time.Time
}

// tryTake is take without the wait.
func (c *cursor) tryTake(ctx context.Context, v *fsm.View, m *member, most int) (events []delivery, again wakeup, err error) {
	c.mu.Lock()
	known := c.syncLocked(v) && (m.ahead == nil || m.ahead.subscription == c.pending.cursor.Created)
	from, later := c.pending.available(time.Now())
	if from != 0 && from <= c.reserved && time.Now().Before(c.reservedUntil) {
		from, later = 0, c.reservedUntil // later events wait too, to stay in order
	}
	if time.Now().Before(m.notBefore) {
		from, later = 0, m.notBefore
	}
	size := c.pending.readSize(most)
	if m.ahead != nil {
		size = c.pending.readSize(pushReadAhead)
	}
	created := c.pending.cursor.Created
	var letter *fsm.LetterPlace // where to read the event instead
	if s, _ := c.pending.cursor.Schedule.Get(from); from < c.pending.first {
		letter = s.Letter
	}
	again.freed = c.freed.Channel()
	gone := m.gone || m.awaited || m.needsTokenLocked()
	c.mu.Unlock()
	switch {
	case gone || !c.cluster.IsLeader() || c.draining.Load():
		return nil, again, errNotLeader
	case !known:
		return nil, again, protocol.Refusal(c.id.topic, fsm.Result{Code: fsm.UnknownCursor})
	case from == 0:
		if !later.IsZero() {
			again.later = time.After(time.Until(later))
		}
		return nil, again, nil
	}
	var found []fsm.Event
	if letter != nil {
		found, err = c.readRequeued(ctx, created, from, letter)
	} else {
		found, err = m.read(ctx, from, size)
	}
	if err != nil {
		return nil, again, unavailable(err)
	}
	events, dead, unsaved := c.claim(found, m, most)
	// Commit the earlier failures before the redelivery, or a change of leader would lose their
	// count.
	if err := c.commitFailures(ctx, c.id, created, unsaved); err != nil {
		for i := range events {
			m.requeue(events[i].Number)
		}
		return nil, again, err
	}
	for i := range dead {
		c.deadLetter(ctx, &dead[i])
	}
	if len(events) == 0 { // other subscribers were faster, or all were dead-lettered: retry at once
		now := make(chan struct{})
		close(now)
		again.freed = now
	}
	return events, again, nil
}

// readAhead caches events for a subscriber that takes one at a time. They are not assigned yet, so
// other subscribers can still get them.
type readAhead struct {
	subscription uint64 // [fsm.Cursor].Created
	events       []fsm.Event
}

// read returns about size bytes of events, from an offset on.
func (m *member) read(ctx context.Context, from uint64, size int) ([]fsm.Event, error) {
	if a := m.ahead; a != nil && len(a.events) > 0 {
		if first := a.events[0].Number; from >= first && from-first < uint64(len(a.events)) {
			return a.events[from-first:], nil
		}
	}
	found, err := m.cluster.ReadEvents(ctx, m.id.topic, from, size)
	if m.ahead != nil {
		m.ahead.events = found
	}
	m.recordRead(ctx, err)
	return found, err
}

// recordRead notes the outcome of a read, unless its caller has given up.
func (c *cursor) recordRead(ctx context.Context, err error) {
	if ctx.Err() == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.health.read.record(err)
	}
}

// claim assigns the events that nobody else holds to a subscriber. Dead are those that have used up
// their delivery attempts. Unsaved are earlier attempts of the assigned events, which the caller
// must commit before it delivers them. So an event whose last attempt has timed out, or whose subscriber
// has died, becomes a dead letter only when a subscriber next asks for events.
func (c *cursor) claim(found []fsm.Event, m *member, most int) (events []delivery, dead []death, unsaved []fsm.Failure) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, now := &c.pending, time.Now()
	limit := h.cursor.Tries
	for _, e := range found {
		if len(events) == most || m.gone {
			break
		}
		if !h.hasTurn(e.Number) {
			continue
		}
		switch x := h.claim(e.Number, m, now, now.Add(m.ackWait)); {
		case x == nil:
		case h.isExhausted(x):
			x.free(now.Add(deadLetterRetry))
			dead = append(dead, x.death(e))
		default:
			if x.received || x.attempts > 0 {
				c.counters.redelivered.Add(1)
			}
			if x.attempts > x.saved {
				unsaved = append(unsaved, fsm.Failure{Number: e.Number, Attempts: x.attempts})
			}
			x.received = false
			x.lost += h.unreported
			h.unreported = 0
			events = append(events, delivery{Event: e, lost: x.lost, confirm: limit > 0 && x.orphaned, attempt: x.attempt()})
		}
	}
	return events, dead, unsaved
}

// receive notes that the subscriber's program has received events.
func (m *member) receive(ranges ...fsm.Range) {
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	for x := range m.pending.heldBy(m, ranges...) {
		x.receive()
	}
}

// reconcile calls [pendingSet.reconcile] under the cursor's lock. It reports whether another
// subscriber waits for events.
func (m *member) reconcile(buffered []fsm.Range) (contended bool) {
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	if m.pending.reconcile(m, buffered, time.Now()) {
		m.freed.Wake()
	}
	return m.idle > 0
}

// requeue releases an event that did not reach the subscriber's program, without counting an
// attempt.
func (m *member) requeue(number uint64) {
	m.cursor.mu.Lock()
	defer m.cursor.mu.Unlock()
	for x := range m.pending.heldBy(m, fsm.Range{First: number, Last: number}) {
		x.free(time.Now())
	}
	m.freed.Wake()
}

// acknowledge commits acknowledgements. Once it has returned nil, no leader redelivers the events.
// Any node can call it. The argument created is [fsm.Cursor].Created, or 0 to match any cursor.
func (cs *cursors) acknowledge(ctx context.Context, id cursorID, created uint64, ranges []fsm.Range) error {
	command := fsm.Command{Kind: fsm.KindAck, Name: id.topic, Cursor: &fsm.Cursor{Name: id.name, Created: created, Acked: ranges}}
	if created != 0 {
		command.Kind = fsm.KindAckJobs
	}
	_, err := cs.change(ctx, id, command)
	return err
}

// change commits a command about a subscription, and refreshes its cursor.
func (cs *cursors) change(ctx context.Context, id cursorID, command fsm.Command) (fsm.Result, error) {
	r, err := cs.run(ctx, command)
	if err == nil {
		cs.refresh(id)
	}
	return r, err
}

// refresh updates the cursor of a subscription from the latest state, if this node has it.
func (cs *cursors) refresh(id cursorID) {
	cs.mu.Lock()
	c := cs.all[id]
	cs.mu.Unlock()
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	wasFull := c.pending.isFull()
	c.syncLocked(c.cluster.LocalView())
	if wasFull {
		c.freed.Wake()
	}
}
