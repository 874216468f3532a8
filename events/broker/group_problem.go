package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

// Problem is a condition of a durable subscription that needs an operator. It is the same type as
// events.Problem, which lists the kinds. Its fields are:
//
//	Topic        string
//	Subscription string
//	Kind         events.ProblemKind
//	Detail       string // cause and remedy
type Problem = protocol.Problem

const (
	problemDelay  = 30 * time.Second // how long a failure must persist to be a problem
	lossWindow    = 15 * time.Minute // how long a loss is reported as a problem
	lossLogPeriod = time.Minute
	longCall      = 15 * time.Minute
)

// Problems returns the problems of all durable subscriptions on the leader, and nil on a follower.
// The list is up to 0.5 s old. Problems does no I/O.
func (b *Broker) Problems() []Problem { return b.cursors.localProblems() }

// failure is the state of an operation that is retried.
type failure struct {
	err   error // error of the latest attempt
	since time.Time
}

func (f *failure) record(err error) {
	if f.err == nil {
		f.since = time.Now()
	}
	f.err = err
}

func (f *failure) persists(now time.Time) bool {
	return f.err != nil && now.Sub(f.since) >= problemDelay
}

// health records the failures of a subscription during this node's leadership.
type health struct {
	read, deadLetter failure
	full             failure
	lost             uint64 // events lost since the last quiet lossWindow
	lostAt           time.Time
	unlogged         uint64 // the part of lost that is not logged yet
	loggedAt         time.Time
}

func (h *health) noteLoss(n uint64, now time.Time) {
	if now.Sub(h.lostAt) > lossWindow {
		h.lost = 0
	}
	h.lost, h.unlogged, h.lostAt = h.lost+n, h.unlogged+n, now
}

// The reasons why a subscription gets no new events.
var (
	errFull    = fmt.Errorf("%d events are unacknowledged", protocol.MaxInFlight)
	errCrowded = fmt.Errorf("%d events are delayed, retried or requeued", fsm.MaxScheduled)
)

// check adds the problems of all cursors to those of the callbacks, stores the list, and logs the
// new ones.
func (cs *cursors) check(problems []Problem) {
	if !cs.isRunning() || !cs.cluster.IsLeader() {
		return
	}
	for t := range cs.cluster.LocalView().Topics("") {
		if topic.IsCluster(t.Name) { // its cursor is no subscription
			continue
		}
		for x := range t.Cursors() {
			// A subscription without subscribers loses events, too. Scheduled ones leave no trace in the state.
			if x.Next < t.First || x.Schedule.Len() > 0 {
				_, _ = cs.get(cursorID{t.Name, x.Name})
			}
		}
	}
	for _, c := range cs.list() {
		problems = append(problems, c.check(time.Now())...)
	}
	order := func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Subscription, b.Subscription), cmp.Compare(a.Kind, b.Kind))
	}
	slices.SortFunc(problems, order)
	before := cs.localProblems()
	cs.problems.Store(&problems)
	for _, p := range problems {
		if _, known := slices.BinarySearchFunc(before, p, order); !known && p.Kind != protocol.ProblemLost {
			cs.log.Warn("events: subscription is stuck", "topic", p.Topic, "subscription", p.Subscription, "kind", p.Kind, "detail", p.Detail)
		}
	}
}

// check returns the problems of a subscription, and logs its losses.
func (c *cursor) check(now time.Time) (problems []Problem) {
	h, pending, deadTopic := c.examine(now)
	report := func(kind protocol.ProblemKind, format string, args ...any) {
		problems = append(problems, Problem{Topic: c.id.topic, Subscription: c.id.name, Kind: kind, Detail: fmt.Sprintf(format, args...)})
	}
	if h.unlogged > 0 {
		c.log.Warn("events: topic dropped events before they were handled", "topic", c.id.topic, "subscription", c.id.name, "lost", h.unlogged)
	}
	if h.lost > 0 && now.Sub(h.lostAt) <= lossWindow {
		report(protocol.ProblemLost, "%d events were dropped by retention, a purge or a restore without events before they were handled; if by retention, raise the limits of the topic, add subscribers, or remove the subscription", h.lost)
	}
	if !pending {
		return problems
	}
	if h.full.persists(now) {
		report(protocol.ProblemFull, "%v, so no new ones are delivered; fix the subscribers, or limit the delivery attempts", h.full.err)
	}
	if job, count := c.longestHeld(now); count > 0 {
		report(protocol.ProblemOverdue, "event %d has been held for %v by the worker at %s, in attempt %d (events held for over %v: %d); restart that worker if it hangs, or have the job extend itself between its steps",
			job.number, now.Sub(job.started).Round(time.Second), job.holder.address, job.attempts, longCall, count)
	}
	if h.deadLetter.persists(now) {
		report(protocol.ProblemDeadLetter, "events cannot be moved to the dead-letter topic %s: %v", quoted(deadTopic), h.deadLetter.err)
	}
	if h.read.persists(now) {
		report(protocol.ProblemUnreadable, "the next event cannot be read: %v", h.read.err)
	}
	return problems
}

// longestHeld counts the events that the programs of polling subscribers have had for longCall, and
// returns the one that has been held longest. Push consumers report their own calls.
func (c *cursor) longestHeld(now time.Time) (longest pendingDelivery, count int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending.cursor.Callback != "" {
		return longest, 0
	}
	for _, x := range c.pending.deliveries {
		running := x.isHeld(now) && x.received && !x.started.IsZero()
		if !running || now.Sub(x.started) < longCall {
			continue
		}
		if count == 0 || x.started.Before(longest.started) {
			longest = x
		}
		count++
	}
	return longest, count
}

// FirstAttempts implements [jobview.Inspector].
func (cs *cursors) FirstAttempts(topicName, subscription string) (offsets []uint64) {
	cs.mu.Lock()
	c := cs.all[cursorID{topicName, subscription}]
	cs.mu.Unlock()
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, x := range c.pending.deliveries {
		if x.isHeld(now) && x.received && x.attempts == 1 {
			offsets = append(offsets, x.number)
		}
	}
	return offsets
}

// examine returns the present health. Its unlogged losses are for the caller to log.
func (c *cursor) examine(now time.Time) (h health, pending bool, deadTopic string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	wasFull := c.pending.isFull()
	if !c.syncLocked(c.cluster.LocalView()) {
		return health{}, false, ""
	}
	switch {
	case c.pending.isFull():
		c.health.full.record(errFull)
	case c.pending.isCrowded():
		c.health.full.record(errCrowded)
	default:
		c.health.full.record(nil)
	}
	if wasFull && !c.pending.isFull() {
		c.freed.Wake() // a purge has made room, or an acknowledgement at another node
	}
	due, _ := c.pending.nextDue(now)
	pending = len(c.pending.deliveries) > 0 || c.pending.nextFresh() <= c.pending.last || due != 0
	if !pending {
		c.health.read, c.health.deadLetter = failure{}, failure{}
	}
	h = c.health
	if now.Sub(h.loggedAt) < lossLogPeriod {
		h.unlogged = 0
	} else if h.unlogged > 0 {
		c.health.unlogged, c.health.loggedAt = 0, now
	}
	return h, pending, c.pending.cursor.Dead
}

func (cs *cursors) localProblems() []Problem {
	if list := cs.problems.Load(); list != nil {
		return slices.Clone(*list)
	}
	return nil
}

// problemsRequest is a one-byte message that asks the leader for the problems. Other messages have
// [peerVersion] in that byte.
const problemsRequest = 0xcd

// answerProblems handles a problemsRequest.
func (cs *cursors) answerProblems() ([]byte, error) {
	if !cs.isRunning() || !cs.cluster.IsLeader() {
		return nil, errNotLeader
	}
	return json.Marshal(cs.localProblems())
}

// leaderProblems returns the problems that the leader knows of.
func (cs *cursors) leaderProblems(ctx context.Context) (list []Problem, err error) {
	if cs.cluster.IsLeader() {
		return cs.localProblems(), nil
	}
	view, err := cs.cluster.View(ctx)
	if err != nil {
		return nil, unavailable(err)
	}
	answer, ok := cs.askLeader(ctx, view, []byte{problemsRequest})
	if !ok {
		return nil, python.PyroError.New("the leader does not report on subscriptions: it has just changed, or is not ready")
	}
	err = json.Unmarshal(answer, &list)
	return list, err
}

// callProblems lists the problems of the subscriptions whose topics the caller may subscribe to.
func (cs *cursors) callProblems(ctx context.Context, _ []any) (any, error) {
	allowed, err := cs.auth.Allowed(ctx, subscribeAction)
	if err != nil {
		return nil, err
	}
	if !cs.isRunning() {
		return nil, errNotRunning()
	}
	problems, err := cs.leaderProblems(ctx)
	if err != nil {
		return nil, err
	}
	list := []any{}
	for _, p := range problems {
		if allowed(p.Topic) {
			list = append(list, map[string]any{"topic": p.Topic, "subscription": p.Subscription, "kind": string(p.Kind), "detail": p.Detail})
		}
	}
	return list, nil
}
