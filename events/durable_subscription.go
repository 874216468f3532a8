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
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

const (
	defaultPending = 1000
	// A node may keep a question for events for minAskWait, and the longer the quieter the topic
	// is. It learns that a subscriber has died when it answers.
	minAskWait    = time.Second
	maxAskWait    = 10 * time.Second
	ackLimit      = 30 * time.Second
	leaderSilence = time.Second // after which another node leads by now
)

// DurableOptions say how to subscribe to a durable topic. The zero value is useful.
type DurableOptions struct {
	// From is the number of the first event that a new subscription gets: 1 for all that the topic
	// has. Zero means the next event that is published. One that is there goes on where it was.
	From uint64
	// AckWait is how long the program may take for an event. When it has not acknowledged the event
	// by then, a subscriber gets it again. Zero means 30 s; at least 1 s.
	AckWait time.Duration
	// Pending is how many events that are not acknowledged this subscriber has at most, with those
	// that Next will return. Zero means 1,000, which is the most.
	Pending int
	// Tries is how often subscribers get an event that nobody acknowledges. Then it is moved to the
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
	roomy       chan struct{} // has a token when the program took or acknowledged events

	mu       sync.Mutex // guards what follows
	buffer   []Event    // for Next
	held     map[uint64]time.Time
	acked    map[uint64]bool // since the question under way was asked
	more     chan struct{}   // closed and replaced when there is something for Next
	waiting  int             // calls of Next under way
	active   time.Time       // when the program last called Next or Ack
	arrived  time.Time       // when the last events came
	terminal error           // why the subscription has ended
	acking   *ackBatch       // that the next call acknowledges; nil for none
	acks     chan struct{}   // has a token when there is one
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
	o.AckWait = min(max(cmp.Or(o.AckWait, defaultAckWait), minAckWait), maxAckWait)
	if o.Pending = cmp.Or(o.Pending, defaultPending); o.Pending < 0 || o.Pending > defaultPending || o.Tries < 0 {
		return nil, &core.LocalError{Err: fmt.Errorf("events: Pending is %d, Tries %d: want at most %d, and none below zero", o.Pending, o.Tries, defaultPending)}
	}
	s := &DurableSubscription{c: c, topic: topic, name: name, opts: o, roomy: make(chan struct{}, 1), acks: make(chan struct{}, 1),
		held: map[uint64]time.Time{}, more: make(chan struct{}), active: time.Now(), arrived: time.Now()}
	s.ctx, s.cancel = context.WithCancelCause(c.ctx)
	ctx, cancel := c.until(ctx, openLimit)
	defer cancel()
	conn, err := s.open(ctx, python.URI{}, "")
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

// subscribed is a subscriber as a node knows it.
type subscribed struct {
	proxy *sharedProxy
	key   string
}

// Unsubscribe removes a durable subscription, and reports whether there was one.
func (c *Client) Unsubscribe(ctx context.Context, topic, name string) (removed bool, err error) {
	err = c.change(ctx, topic, "remove_subscription", &removed, name)
	return removed, err
}

// touch is how often a node hears that events still wait in the buffer. Their time begins when Next
// returns them, unless the program does not call Next for so long that others should have them.
func (s *DurableSubscription) touch() time.Duration { return min(s.opts.AckWait/3, maxAskWait) }

// open subscribes at the node that leads. It looks for that until ctx ends. Left is the node that
// did not answer, if there was one: another one is asked first. Key is what the subscriber had
// there.
func (s *DurableSubscription) open(ctx context.Context, left python.URI, key string) (*subscribed, error) {
	again := key != ""
	options := map[string]any{"from": s.opts.From, "ack_wait": (s.opts.AckWait + s.touch()).Seconds(), "tries": s.opts.Tries, "dead": s.opts.Dead, "again": again, "left": key}
	var leader python.URI
	for wait := backoff(0); ; {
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
		if !wait.pause(ctx) {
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
func (s *DurableSubscription) openAt(ctx context.Context, node python.URI, options map[string]any) (conn *subscribed, leader python.URI, err error) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	conn = &subscribed{proxy: s.c.shared.take(node)}
	var answer struct {
		Leader, Key string
		Held        []byte
	}
	held := s.numbers()
	err = conn.proxy.Call(ctx, "open_subscription", &answer, s.topic, s.name, options, appendRanges(nil, rangesOf(held)))
	if err == nil && answer.Key != "" {
		kept, err := parseRanges(answer.Held)
		conn.key = answer.Key
		s.keep(kept)
		return conn, leader, err
	}
	s.c.shared.release(conn.proxy)
	if err == nil && answer.Leader != "" {
		leader, err = python.ParseURI("PYRO:" + ObjectID + "@" + answer.Leader)
	}
	return nil, leader, meaningOf(s.topic, err)
}

// numbers returns the events that are not acknowledged.
func (s *DurableSubscription) numbers() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.held))
}

// keep drops what another subscriber has by now, or has acknowledged.
func (s *DurableSubscription) keep(ranges []fsm.Range) {
	s.mu.Lock()
	defer s.mu.Unlock()
	gone := func(n uint64) bool { return !(&fsm.Cursor{Acked: ranges}).IsAcked(n) }
	maps.DeleteFunc(s.held, func(n uint64, _ time.Time) bool { return gone(n) })
	s.buffer = slices.DeleteFunc(s.buffer, func(e Event) bool { return gone(e.Number) })
}

// read asks for events until the subscription ends, at whichever node leads.
func (s *DurableSubscription) read(conn *subscribed) {
	for {
		err := s.follow(conn)
		if err != nil || s.ctx.Err() != nil {
			// Whoever subscribes next is to get first what was left here.
			ctx, cancel := context.WithTimeout(context.Background(), closeLimit)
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

// follow gets events from a node until that does not lead any more. The error ends the
// subscription.
func (s *DurableSubscription) follow(conn *subscribed) error {
	for {
		most, waiting := s.room()
		if s.ctx.Err() != nil {
			return core.ErrClosed
		}
		events, open, err := s.ask(conn, most, waiting)
		if isFinal(err, true) {
			return err
		}
		if err != nil || !open {
			return nil
		}
		s.add(events)
	}
}

// room returns how many events there is room for, and those that wait in the buffer. It waits until
// there is much room, or until a node has to hear of the others.
func (s *DurableSubscription) room() (most int, waiting []fsm.Range) {
	timer := time.NewTimer(s.touch())
	defer timer.Stop()
	for over := false; ; {
		s.mu.Lock()
		now := time.Now()
		if s.waiting == 0 && now.Sub(s.active) > s.opts.AckWait {
			s.buffer = nil
			clear(s.held)
			s.mu.Unlock()
			select {
			case <-s.roomy:
				continue
			case <-s.ctx.Done():
				return 0, nil
			}
		}
		maps.DeleteFunc(s.held, func(_ uint64, until time.Time) bool { return !until.IsZero() && now.After(until) })
		most = s.opts.Pending - len(s.held)
		if over || len(s.buffer) == 0 && most > 0 || most > s.opts.Pending/2 {
			var numbers []uint64
			for _, e := range s.buffer {
				numbers = append(numbers, e.Number)
			}
			s.acked = nil
			s.mu.Unlock()
			return most, rangesOf(numbers)
		}
		s.mu.Unlock()
		select {
		case <-s.roomy:
		case <-timer.C:
			over = true
		case <-s.ctx.Done():
			return 0, nil
		}
	}
}

// patience is how long a node may keep the next question.
func (s *DurableSubscription) patience() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(max(time.Since(s.arrived), minAskWait), s.touch())
}

// ask asks a node for events. Open is false if it does not lead.
func (s *DurableSubscription) ask(conn *subscribed, most int, waiting []fsm.Range) (events []Event, open bool, err error) {
	wait := s.patience()
	ctx, cancel := context.WithTimeout(s.ctx, wait+readTimeout)
	defer cancel()
	call := core.NewInvocation("next_events")
	defer call.Free()
	call.Args.String(conn.key)
	call.Args.Int(most)
	call.Args.Bytes(appendRanges(nil, waiting))
	call.Args.Float64(wait.Seconds())
	if err := conn.proxy.Invoke(ctx, call); err != nil {
		return nil, false, meaningOf(s.topic, err)
	}
	answer := call.Result.Bytes()
	if err := call.Result.Err(); err != nil || len(answer) == 0 || nextStatus(answer[0]) != nextOpen {
		return nil, false, err
	}
	events, err = parseEvents(s.topic, answer[1:])
	return events, true, err
}

// add gives events to Next, but for those that were acknowledged while they were on their way.
func (s *DurableSubscription) add(events []Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	events = slices.DeleteFunc(events, func(e Event) bool { return s.acked[e.Number] })
	if len(events) == 0 {
		return
	}
	for _, e := range events {
		s.held[e.Number] = time.Time{}
	}
	s.buffer, s.arrived = append(s.buffer, events...), time.Now()
	s.wakeLocked()
}

func (s *DurableSubscription) wakeLocked() {
	close(s.more)
	s.more = make(chan struct{})
}

func (s *DurableSubscription) end(err error) {
	if s.ctx.Err() != nil {
		err = core.ErrClosed
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.terminal = err
	s.wakeLocked()
}

// Next returns the next event. The program has AckWait to acknowledge it. The error is the cause of
// ctx when that has ended, [core.ErrClosed] after Close, or wraps [ErrUnknownTopic] or
// [ErrUnknownSubscription] if these were removed. While no node leads, Next waits.
func (s *DurableSubscription) Next(ctx context.Context) (Event, error) {
	s.enter(1)
	defer s.enter(-1)
	for {
		s.mu.Lock()
		more, err := s.more, s.terminal
		if s.ctx.Err() != nil {
			err = core.ErrClosed
		}
		if err == nil && len(s.buffer) > 0 {
			e := s.buffer[0]
			s.buffer[0] = Event{}
			s.buffer = s.buffer[1:]
			s.held[e.Number] = time.Now().Add(s.opts.AckWait)
			s.mu.Unlock()
			return e, nil
		}
		s.mu.Unlock()
		if err != nil {
			return Event{}, err
		}
		select {
		case <-more:
		case <-s.ctx.Done():
		case <-ctx.Done():
			return Event{}, context.Cause(ctx)
		}
	}
}

// enter notes that the program calls Next, or returns from it.
func (s *DurableSubscription) enter(by int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting += by
	s.active = time.Now()
	s.signalRoom()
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

func (s *DurableSubscription) signalRoom() {
	select {
	case s.roomy <- struct{}{}:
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
		ctx, cancel := context.WithTimeout(s.ctx, ackLimit)
		b.err = s.c.ask(ctx, s.c.writers, s.topic, "ack_events", nil, s.name, appendRanges(nil, rangesOf(b.numbers)))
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
	s.signalRoom()
}

// Close ends the subscriber. The subscription stays, and what was not acknowledged goes to others.
func (s *DurableSubscription) Close() error {
	s.cancel(core.ErrClosed)
	s.running.Wait()
	return nil
}
