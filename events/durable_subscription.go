package events

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/notify"
)

const (
	defaultPending = 1000
	defaultAckWait = 30 * time.Second
	// A node may keep a question for events for minPollWait, and the longer the quieter the topic
	// is. It learns that a subscriber has died when it answers.
	minPollWait            = time.Second
	maxPollWait            = 10 * time.Second
	ackTimeout             = 30 * time.Second
	leaderKeepaliveTimeout = time.Second // after which another node leads by now
)

// DurableOptions say how to subscribe to a durable topic. The zero value is useful.
type DurableOptions struct {
	// From is the number of the first event that a new subscription gets: 1 for all that the topic
	// has. Zero means the next event that is published. One that is there goes on where it was.
	// A higher offset than that of the next event is refused with [ErrOffsetOutOfRange].
	From uint64
	// AckWait is how long the program may take for an event. When it has not acknowledged the event
	// by then, a subscriber gets it again. Zero means 30 s; at least 1 s.
	AckWait time.Duration
	// Pending is how many events that are not acknowledged this subscriber has at most, with those
	// that Next will return. Zero means 1,000, which is the most. Within that bound the subscriber
	// prefetches about what the program handles in 0.5 s.
	Pending int
	// Tries is how often programs get an event from Next that nobody acknowledges. Then it is moved to the
	// durable topic Dead. Zero leaves what the subscription has, which is no end at first.
	Tries int
	// Dead is made if there is no such topic. Empty means "dead.TOPIC.NAME".
	Dead string
}

// DurableSubscription is a subscription with a name, which the cluster remembers. It gets each
// event until somebody has acknowledged it. Several subscribers with the same name share the
// events. Its methods are safe for concurrent use.
type DurableSubscription struct {
	c           *Client
	topic, name string
	opts        DurableOptions
	ctx         context.Context // ends with the subscription
	cancel      context.CancelCauseFunc
	running     sync.WaitGroup
	progress    chan struct{} // has a token when the program took or acknowledged events

	mu       sync.Mutex // guards what follows
	conn     *leaderConn
	buffer   []Event              // for Next
	held     map[uint64]time.Time // deadlines of unacknowledged events; zero for those in buffer
	received []uint64             // events from Next for which the node has no receipt yet
	confirm  map[uint64]bool      // events in buffer whose receipt precedes their return from Next
	prefetch prefetch
	acked    map[uint64]bool  // since the question under way was asked
	more     notify.Broadcast // woken when there is something for Next
	waiting  int              // calls of Next that wait
	active   time.Time        // when the program last called Next or Ack
	arrived  time.Time        // when the last events came
	terminal error            // why the subscription has ended
	acking   *ackBatch        // that the next call acknowledges; nil for none
	acks     chan struct{}    // has a token when there is one
}

// ackBatch is events that one call acknowledges.
type ackBatch struct {
	numbers []uint64
	done    chan struct{} // closed when err is known
	err     error
}

// SubscribeDurable subscribes to a durable topic under a name. It makes the subscription if there
// is none, and otherwise goes on where that was, whoever subscribed. Only [Client.Unsubscribe] ends
// it. ctx bounds only the beginning.
//
// The events come from the node that leads, wherever it is. When another one leads, the
// subscription goes on there. What was acknowledged does not come again.
func (c *Client) SubscribeDurable(ctx context.Context, topic, name string, o DurableOptions) (*DurableSubscription, error) {
	if err := errors.Join(CheckTopic(topic), checkText("subscription", name)); err != nil {
		return nil, &core.LocalError{Err: fmt.Errorf("events: %w", err)}
	}
	o.AckWait = min(max(cmp.Or(o.AckWait, defaultAckWait), protocol.MinAckWait), protocol.MaxAckWait)
	if o.Pending = cmp.Or(o.Pending, defaultPending); o.Pending < 0 || o.Pending > defaultPending || o.Tries < 0 {
		return nil, &core.LocalError{Err: fmt.Errorf("events: Pending is %d, Tries %d: want at most %d, and none below zero", o.Pending, o.Tries, defaultPending)}
	}
	s := &DurableSubscription{c: c, topic: topic, name: name, opts: o, progress: make(chan struct{}, 1), acks: make(chan struct{}, 1),
		held: map[uint64]time.Time{}, confirm: map[uint64]bool{}, active: time.Now(), arrived: time.Now()}
	s.ctx, s.cancel = context.WithCancelCause(c.ctx)
	ctx, cancel := c.withLifetime(ctx, openTimeout)
	defer cancel()
	var conn *leaderConn
	err := c.checkOffset(ctx, topic, o.From, name)
	if err == nil {
		conn, err = s.open(ctx, python.URI{}, "")
	}
	if err != nil {
		s.cancel(err)
		return nil, err
	}
	s.running.Add(2)
	if !c.start(func() { defer s.running.Done(); s.read(conn) }) || !c.start(func() { defer s.running.Done(); s.acknowledge() }) {
		s.c.shared.release(conn.proxy)
		return nil, core.ErrClosed
	}
	return s, nil
}

// leaderConn is a subscriber as a node knows it.
type leaderConn struct {
	proxy    *sharedProxy
	key      string
	receipts bool // the node takes receipts; those of earlier releases do not
}

// Unsubscribe removes a durable subscription, and reports whether there was one.
func (c *Client) Unsubscribe(ctx context.Context, topic, name string) (removed bool, err error) {
	err = c.write(ctx, topic, "remove_subscription", &removed, name)
	return removed, err
}

// extendPeriod is how often a node hears that events still wait in the buffer. Their time begins when Next
// returns them, unless the program does not call Next for so long that others should have them.
func (s *DurableSubscription) extendPeriod() time.Duration { return min(s.opts.AckWait/3, maxPollWait) }

// open subscribes at the node that leads. It looks for that until ctx ends. Left is the node that
// did not answer, if there was one: another one is asked first. Key is what the subscriber had
// there.
func (s *DurableSubscription) open(ctx context.Context, left python.URI, key string) (*leaderConn, error) {
	again := key != ""
	options := map[string]any{"from": s.opts.From, "ack_wait": (s.opts.AckWait + s.extendPeriod()).Seconds(), "tries": s.opts.Tries, "dead": s.opts.Dead, "again": again, "left": key, "receipts": true}
	var leader python.URI
	for wait := newBackoff(); ; {
		node := leader
		if node == (python.URI{}) {
			i := rand.IntN(len(s.c.nodes))
			if s.c.nodes[i] == left {
				i = (i + 1) % len(s.c.nodes)
			}
			node = s.c.nodes[i]
		}
		conn, next, err := s.openAt(ctx, node, options)
		left = node
		if conn != nil || isFinal(err, again) {
			return conn, err
		}
		if next != (python.URI{}) && next != leader {
			leader = next
			continue
		}
		leader = python.URI{}
		if !pause(ctx, &wait) {
			return nil, errors.Join(context.Cause(ctx), err)
		}
	}
}

// isFinal reports whether another node would give the same answer. A subscription that was there
// before outlives a mistake with certificates or secrets.
func isFinal(err error, again bool) bool {
	return errors.Is(err, python.ValueError) || errors.Is(err, python.TypeError) || errors.Is(err, python.PermissionError) || !again && errors.Is(err, core.ErrNotAdmitted)
}

// openAt subscribes at a node, or returns the one that leads if it knows that.
func (s *DurableSubscription) openAt(ctx context.Context, node python.URI, options map[string]any) (conn *leaderConn, leader python.URI, err error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	conn = &leaderConn{proxy: s.c.shared.take(node)}
	var answer struct {
		Leader, Key string
		Held        []byte
		Receipts    bool
	}
	held := s.numbers()
	err = conn.proxy.Call(ctx, "open_subscription", &answer, s.topic, s.name, options, protocol.AppendRanges(nil, protocol.RangesOf(held)))
	if err == nil && answer.Key != "" {
		retained, err := protocol.ParseRanges(answer.Held)
		conn.key, conn.receipts = answer.Key, answer.Receipts
		s.resume(conn, retained)
		return conn, leader, err
	}
	s.c.shared.release(conn.proxy)
	if err == nil && answer.Leader != "" {
		leader, err = python.ParseURI("PYRO:" + ObjectID + "@" + answer.Leader)
	}
	return nil, leader, clientError(s.topic, err)
}

// numbers returns the events that are not acknowledged.
func (s *DurableSubscription) numbers() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.held))
}

// resume goes on at a node. It drops what another subscriber has by now, or has acknowledged.
func (s *DurableSubscription) resume(conn *leaderConn, ranges []fsm.Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	gone := func(n uint64) bool { return !protocol.InRanges(ranges, n) }
	maps.DeleteFunc(s.held, func(n uint64, _ time.Time) bool { return gone(n) })
	s.buffer = slices.DeleteFunc(s.buffer, func(e Event) bool { return gone(e.Number) })
	s.conn, s.received = conn, nil
	for n, until := range s.held {
		if !until.IsZero() {
			s.received = append(s.received, n)
		}
	}
}

// read asks for events until the subscription ends, at whichever node leads.
func (s *DurableSubscription) read(conn *leaderConn) {
	for wait := newBackoff(); ; {
		err := s.follow(conn, &wait)
		if err != nil || s.ctx.Err() != nil {
			// Whoever subscribes next is to get first what was left here.
			ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
			s.mu.Lock()
			received := protocol.RangesOf(s.received)
			s.mu.Unlock()
			conn.sendReceipts(ctx, received)
			_ = conn.proxy.Call(ctx, "leave_subscription", nil, conn.key)
			cancel()
		}
		s.c.shared.release(conn.proxy)
		if err == nil {
			conn, err = s.open(s.ctx, conn.proxy.node, conn.key)
		}
		if err != nil {
			s.end(err)
			return
		}
	}
}

func (s *DurableSubscription) end(err error) {
	if s.ctx.Err() != nil {
		err = core.ErrClosed
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.terminal = err
	s.more.Wake()
}

// Next returns the next event. The program has AckWait to acknowledge it. The error is the cause of
// ctx when that has ended, [core.ErrClosed] after Close, or wraps [ErrUnknownTopic] or
// [ErrUnknownSubscription] if these were removed. While no node leads, Next waits.
// A loss of events is no error: see [Event].Lost.
func (s *DurableSubscription) Next(ctx context.Context) (Event, error) {
	for {
		e, more, err := s.pop()
		if more == nil {
			return e, err
		}
		select {
		case <-more:
		case <-s.ctx.Done():
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		s.mu.Lock()
		s.waiting--
		s.active = time.Now()
		s.mu.Unlock()
		if err != nil {
			return Event{}, err
		}
	}
}

// pop takes an event from the buffer. If there is none it counts the caller as waiting, and returns
// what to wait for.
func (s *DurableSubscription) pop() (e Event, more <-chan struct{}, err error) {
	defer s.signalProgress()
	s.mu.Lock()
	s.active, err = time.Now(), s.terminal
	if s.ctx.Err() != nil {
		err = core.ErrClosed
	}
	if err != nil || len(s.buffer) == 0 {
		defer s.mu.Unlock()
		if err != nil {
			return e, nil, err
		}
		s.waiting++
		s.prefetch.want(time.Since(s.arrived))
		return e, s.more.Channel(), nil
	}
	e, s.buffer[0] = s.buffer[0], Event{}
	s.buffer = s.buffer[1:]
	s.held[e.Number] = s.active.Add(s.opts.AckWait)
	s.received = append(s.received, e.Number)
	conn, confirm := s.conn, s.confirm[e.Number]
	delete(s.confirm, e.Number)
	s.mu.Unlock()
	if confirm {
		ctx, cancel := context.WithTimeout(s.ctx, leaderKeepaliveTimeout)
		defer cancel()
		conn.sendReceipts(ctx, []fsm.Range{{First: e.Number, Last: e.Number}})
	}
	if e.Lost > 0 {
		s.c.opts.Logger.Warn("events: topic dropped events before they were handled", "topic", s.topic, "subscription", s.name, "lost", e.Lost)
	}
	return e, nil, nil
}

// All returns the events until ctx ends, or the subscription; the last error is yielded if it is
// not that of ctx.
func (s *DurableSubscription) All(ctx context.Context) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for {
			e, err := s.Next(ctx)
			if err != nil && ctx.Err() != nil || !yield(e, err) || err != nil {
				return
			}
		}
	}
}

func (s *DurableSubscription) signalProgress() {
	select {
	case s.progress <- struct{}{}:
	default:
	}
}

// Ack acknowledges events. When it returns without an error, no subscriber gets them again. Calls
// of several goroutines share messages, and one call can have many events. On error they may be
// acknowledged, or come again.
func (s *DurableSubscription) Ack(ctx context.Context, events ...Event) error {
	if len(events) == 0 {
		return nil
	}
	s.mu.Lock()
	s.active = time.Now()
	b := s.acking
	if b == nil {
		b = &ackBatch{done: make(chan struct{})}
		s.acking = b
	}
	for _, e := range events {
		b.numbers = append(b.numbers, e.Number)
	}
	s.mu.Unlock()
	select {
	case s.acks <- struct{}{}:
	default:
	}
	select {
	case <-b.done:
		return b.err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-s.ctx.Done():
		return core.ErrClosed
	}
}

// acknowledge sends what Ack gathers.
func (s *DurableSubscription) acknowledge() {
	for {
		select {
		case <-s.acks:
		case <-s.ctx.Done():
			return
		}
		s.mu.Lock()
		b := s.acking
		s.acking = nil
		s.mu.Unlock()
		if b == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(s.ctx, ackTimeout)
		b.err = s.c.call(ctx, s.c.writers, s.topic, "ack_events", nil, s.name, protocol.AppendRanges(nil, protocol.RangesOf(b.numbers)))
		cancel()
		if b.err == nil {
			s.forget(b.numbers)
		}
		close(b.done)
	}
}

// forget drops events that are acknowledged.
func (s *DurableSubscription) forget(numbers []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.acked == nil {
		s.acked = map[uint64]bool{}
	}
	for _, n := range numbers {
		s.acked[n] = true
		delete(s.held, n)
	}
	s.buffer = slices.DeleteFunc(s.buffer, func(e Event) bool { return s.acked[e.Number] })
	s.signalProgress()
}

// Close ends the subscriber. The subscription stays, and what was not acknowledged goes to others.
func (s *DurableSubscription) Close() error {
	s.cancel(core.ErrClosed)
	s.running.Wait()
	return nil
}
