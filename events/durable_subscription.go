package events

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/claimant"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

const (
	defaultPending = 1000
	defaultAckWait = 30 * time.Second
	// A node holds a long poll for minPollWait, and longer on a quiet topic. It notices a dead
	// subscriber only when it replies.
	minPollWait            = time.Second
	maxPollWait            = 10 * time.Second
	leaderKeepaliveTimeout = time.Second // a new leader is elected within this time
)

// FromNew is the value of [DurableOptions].From that makes a new subscription skip the events that
// its topic already has.
const FromNew uint64 = math.MaxUint64

// DurableOptions configure [Client.SubscribeDurable]. The zero value is useful.
type DurableOptions struct {
	// From is the offset at which a new subscription starts. Zero means the oldest retained event,
	// and [FromNew] the next one that is published. An existing subscription ignores it. An offset
	// beyond that of the next event fails with [ErrOffsetOutOfRange].
	From uint64
	// AckWait is the acknowledgement timeout: an event that is not acknowledged this long after
	// Next returned it, or after the last Extend, is redelivered. It is clamped to between 1 s and
	// 24 h. Zero means 30 s, and that [DurableSubscription.All] holds an event while the body of the
	// loop runs.
	AckWait time.Duration
	// Pending bounds the unacknowledged events of this subscriber, prefetched ones included. Zero
	// means 1,000, which is the maximum. Within that bound the subscriber prefetches about what the
	// program handles in 0.5 s.
	Pending int
	// Tries is the maximum number of delivery attempts, after which an event moves to the
	// dead-letter topic. Only an event that Next has returned counts as attempted. Zero keeps the
	// subscription's setting, which is unlimited at first.
	Tries int
	// Dead is the dead-letter topic, which is created if necessary. Empty keeps the subscription's
	// setting, which is "dead.TOPIC.NAME" at first.
	Dead string
	// Backoff is the delay of [DurableSubscription.Fail] after the first attempt, of at most 24 h. It
	// then doubles, up to 5 minutes or Backoff, whichever is more. Zero means 1 s.
	Backoff time.Duration
}

// start returns From as the nodes take it. For them, zero means the next event.
func (o *DurableOptions) start() uint64 {
	if o.From == FromNew {
		return 0
	}
	return max(o.From, 1)
}

// DurableSubscription is one subscriber of a named subscription that the cluster stores.
// Subscribers with the same name form a consumer group and share the events. Delivery is at least
// once: each event is redelivered until one of them acknowledges it. The methods are safe for
// concurrent use.
type DurableSubscription struct {
	c           *Client
	topic, name string
	opts        DurableOptions
	holdsBodies bool            // the program has not set AckWait
	keeping     sync.Once       // starts keepBodies
	ctx         context.Context // ends with the subscription
	cancel      context.CancelCauseFunc
	running     sync.WaitGroup
	progress    chan struct{} // has a token when the program took or acknowledged events

	mu       sync.Mutex // guards what follows
	conn     *leaderConn
	buffer   []Event         // prefetched events
	held     map[uint64]hold // unacknowledged events
	received []uint64        // events from Next for which the node has no receipt yet
	confirm  map[uint64]bool // buffered events for which Next sends a receipt before it returns them
	prefetch prefetch
	acked    map[uint64]bool  // events acknowledged since the current poll was sent
	more     notify.Broadcast // woken when there is something for Next
	waiting  int              // calls of Next that wait
	arrived  time.Time        // when the last events came
	renewed  time.Time        // send time of the last request that renewed the hold on buffer
	terminal error            // why the subscription has ended
	inOutage bool             // Extend has found no leader, and no poll was answered since
	closing  bool             // Close was called
	bodies   int              // number of running loop bodies over All
	lastAck  *ackBatch        // the latest batch of outcomes, sent or not
	acking   *ackBatch        // the next batch of outcomes; nil if there is none
	acks     chan struct{}    // has a token when acking is set
}

// SubscribeDurable joins the subscription with that name on a durable topic, and creates it if
// necessary. The subscription keeps its position without subscribers, until [Client.Unsubscribe]
// removes it. The context bounds only the call, not the subscription.
//
// The leader delivers the events, and the subscriber follows it when the leadership changes.
// Acknowledged events are never redelivered.
func (c *Client) SubscribeDurable(ctx context.Context, topic, name string, o DurableOptions) (*DurableSubscription, error) {
	if err := errors.Join(CheckTopic(topic), checkText("subscription", name)); err != nil {
		return nil, &core.LocalError{Err: fmt.Errorf("events: %w", err)}
	}
	holdsBodies := o.AckWait == 0
	o.AckWait = min(max(cmp.Or(o.AckWait, defaultAckWait), protocol.MinAckWait), protocol.MaxAckWait)
	o.Pending = cmp.Or(o.Pending, defaultPending)
	if o.Pending < 0 || o.Pending > defaultPending || o.Tries < 0 {
		return nil, &core.LocalError{Err: fmt.Errorf("events: Pending is %d, Tries %d: want at most %d, and none below zero", o.Pending, o.Tries, defaultPending)}
	}
	if err := checkRetryDelay("Backoff", o.Backoff); err != nil {
		return nil, err
	}
	s := &DurableSubscription{c: c, topic: topic, name: name, opts: o, holdsBodies: holdsBodies, progress: make(chan struct{}, 1), acks: make(chan struct{}, 1),
		held: map[uint64]hold{}, confirm: map[uint64]bool{}, arrived: time.Now()}
	s.ctx, s.cancel = context.WithCancelCause(c.ctx)
	ctx, cancel := c.withLifetime(ctx, openTimeout)
	defer cancel()
	var conn *leaderConn
	err := c.checkOffset(ctx, topic, o.start(), name)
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

// leaderConn is a subscriber's session at the leader.
type leaderConn struct {
	proxy *sharedProxy
	key   string
	group string // identifies the cluster and this incarnation of the consumer group
}

// Unsubscribe removes a durable subscription, and reports whether there was one.
func (c *Client) Unsubscribe(ctx context.Context, topic, name string) (removed bool, err error) {
	err = c.write(ctx, topic, "remove_subscription", &removed, name)
	return removed, err
}

// extendPeriod is how often the subscriber renews its hold on prefetched events. Their AckWait
// starts when Next returns them, unless the program stalls for so long that others should get them.
func (s *DurableSubscription) extendPeriod() time.Duration { return min(s.opts.AckWait/3, maxPollWait) }

// errNoToken means that the leader has sent no token for the consumer group.
var errNoToken = errors.New(`events: the cluster's log format is too old for jobs: see "pyro-cluster cluster status"`)

// open looks for the leader and subscribes there, until ctx ends. After a failover, left is the
// node that failed, which is not tried first, and key is the subscriber's key there.
func (s *DurableSubscription) open(ctx context.Context, left python.URI, key string) (*leaderConn, error) {
	again := key != ""
	options := map[string]any{"from": s.opts.start(), "ack_wait": (s.opts.AckWait + s.extendPeriod()).Seconds(), "tries": s.opts.Tries, "dead": s.opts.Dead, "again": again, "left": key, "receipts": true, "attempts": true, "letters": true}
	var probing sync.WaitGroup
	defer probing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	probed, results := map[python.URI]bool{{}: true}, make(chan probeResult)
	var leader python.URI
	var named python.URI // the latest leader that a node has named, which a failed attempt does not reset
	latestProbe := map[python.URI]error{}
	var refusal error // the leader's errNoToken, which a follower's later answer does not reset
	var err error
	for {
		for _, node := range slices.Insert(s.c.shuffledNodes(left), 0, leader) {
			if !probed[node] {
				probed[node] = true
				probing.Go(func() { s.c.probe(ctx, node, results) })
				break
			}
		}
		select {
		case r := <-results:
			var conn *leaderConn
			if ctx.Err() == nil { // a probe that the deadline has cut short says nothing about its node
				latestProbe[r.node] = r.err
			}
			if err = clientError(s.topic, r.err); err == nil {
				conn, leader, err = s.openAt(ctx, r.node, options)
				named = cmp.Or(leader, named)
				if errors.Is(err, errNoToken) {
					refusal = err
				}
			}
			if conn != nil || isFinal(err, again) {
				return conn, err
			}
		case <-time.After(probeStagger):
		case <-ctx.Done():
			failure, hasEnded := latestProbe[named]
			leaderAnswers := hasEnded && failure == nil
			if named != (python.URI{}) && !leaderAnswers {
				err = unreachableLeader(named, cmp.Or(failure, ctx.Err()))
			}
			return nil, errors.Join(context.Cause(ctx), cmp.Or(refusal, err))
		}
	}
}

// unreachableLeader returns the error for a leader that a follower has named, and that does not
// answer. The advice is part of the innermost transport error, because the command line shows only that.
func unreachableLeader(leader python.URI, cause error) error {
	op := "connect"
	if failed, ok := errors.AsType[*core.TransportError](cause); ok {
		op, cause = failed.Op, failed.Err
	}
	const advice = "if you reach the nodes at other addresses, as through published ports, " +
		"give the client all of those, or set advertise on the nodes"
	err := fmt.Errorf("the leader advertises %s, which does not answer (%w): %s", leader.Location(), cause, advice)
	return &core.TransportError{Endpoint: leader.Location(), Op: op, Err: err}
}

// probeStagger is how long open waits for an address before it also tries the next, as in Happy
// Eyeballs. A new leader keeps a subscriber's events only briefly, so a silent address must not
// delay the others.
const probeStagger = 150 * time.Millisecond

type probeResult struct {
	node python.URI
	err  error
}

// probe pings a node with backoff until ctx ends, and keeps the connection open meanwhile.
func (c *Client) probe(ctx context.Context, node python.URI, results chan<- probeResult) {
	proxy := c.shared.take(node)
	defer c.shared.release(proxy)
	for wait := newBackoff(); ctx.Err() == nil; pause(ctx, &wait) {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := proxy.Ping(attempt)
		cancel()
		select {
		case results <- probeResult{node, err}:
		case <-ctx.Done():
		}
	}
}

// shuffledNodes returns the nodes in random order, except that last is at the end.
func (c *Client) shuffledNodes(last python.URI) []python.URI {
	c.nodes.Refresh()
	nodes := c.nodes.URIs(ObjectID)
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	if i := slices.Index(nodes, last); i >= 0 {
		nodes = append(slices.Delete(nodes, i, i+1), last)
	}
	return nodes
}

// isFinal reports whether every node would return the same error. An established subscription
// (again) retries after an authentication failure, so that it survives a mistake with certificates
// or secrets.
func isFinal(err error, again bool) bool {
	return errors.Is(err, python.ValueError) || errors.Is(err, python.TypeError) || errors.Is(err, python.PermissionError) || (!again && errors.Is(err, core.ErrNotAdmitted))
}

// openAt subscribes at a node. A follower returns the leader instead, if it knows one.
func (s *DurableSubscription) openAt(ctx context.Context, node python.URI, options map[string]any) (conn *leaderConn, leader python.URI, err error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	conn = &leaderConn{proxy: s.c.shared.take(node)}
	var answer struct {
		Leader, Key, Group string
		Held               []byte
	}
	held, running, group := s.holds()
	sent := time.Now()
	options["group"] = group
	options["worker"] = claimant.Self()
	options["running"] = protocol.AppendHolds(nil, running)
	err = conn.proxy.Call(ctx, "open_subscription", &answer, s.topic, s.name, options, protocol.AppendRanges(nil, protocol.RangesOf(held)))
	if err == nil && answer.Key != "" && answer.Group == "" {
		// A new or restored cluster of release 0.10 has no token, and counts no attempts, until its log
		// format rises. The caller then tries again, with a new session.
		_ = conn.proxy.Call(ctx, "leave_subscription", nil, answer.Key)
		err = errNoToken
	}
	if err == nil && answer.Key != "" {
		retained, err := protocol.ParseRanges(answer.Held)
		conn.key, conn.group = answer.Key, answer.Group
		s.resume(conn, retained, sent)
		return conn, leader, err
	}
	s.c.shared.release(conn.proxy)
	if err == nil && answer.Leader != "" {
		leader, err = python.ParseURI("PYRO:" + ObjectID + "@" + answer.Leader)
	}
	return nil, leader, clientError(s.topic, err)
}

// holds returns the offsets of all unacknowledged events, the holds of the events that the program
// has received, and the token of their consumer group.
func (s *DurableSubscription) holds() (offsets []uint64, running []protocol.Hold, group string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for n, h := range s.held {
		offsets = append(offsets, n)
		if h.finished {
			h.until = now.Add(s.opts.AckWait) // the time in which its outcome must arrive
		}
		if h.attempt > 0 {
			running = append(running, h.describe(n, now))
		}
	}
	if s.conn != nil {
		group = s.conn.group
	}
	return offsets, running, group
}

// resume continues at a new leader, which lets the subscriber retain the events in ranges. It drops
// the rest, which another subscriber now holds or has acknowledged.
func (s *DurableSubscription) resume(conn *leaderConn, ranges []fsm.Range, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	gone := func(n uint64) bool { return !protocol.InRanges(ranges, n) }
	maps.DeleteFunc(s.held, func(n uint64, _ hold) bool { return gone(n) })
	s.buffer = slices.DeleteFunc(s.buffer, func(e Event) bool { return gone(e.Number) })
	s.conn, s.received = conn, nil
	s.renewed = sent
	for n, h := range s.held {
		if h.isRunning() {
			s.received = append(s.received, n)
		}
	}
}

// read polls the current leader until the subscription ends.
func (s *DurableSubscription) read(conn *leaderConn) {
	for wait := newBackoff(); ; {
		err := s.follow(conn, &wait)
		if err != nil || s.ctx.Err() != nil {
			// Release the held events now, so that the next subscriber gets them first.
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

// Next returns the next event, which the program must acknowledge within AckWait. It waits while
// the cluster has no leader. Ctx only limits that wait: a prefetched event is returned even after ctx
// has ended. So a worker that is to stop with its context checks ctx itself, or uses
// [DurableSubscription.All].
//
// The error is the cause of ctx, or [core.ErrClosed] after Close. It wraps [ErrUnknownTopic] or
// [ErrUnknownSubscription] if either was removed. Events that retention has dropped cause no error:
// see [Event.Lost].
func (s *DurableSubscription) Next(ctx context.Context) (Event, error) {
	return s.next(ctx, false)
}

// next implements Next. If the event is for the body of a loop, the caller must pass it to runBody.
func (s *DurableSubscription) next(ctx context.Context, forBody bool) (Event, error) {
	for {
		if forBody && ctx.Err() != nil {
			return Event{}, context.Cause(ctx) // a prefetched event would start a job after the stop
		}
		e, more, err := s.pop(forBody)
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
		s.mu.Unlock()
		if err != nil {
			return Event{}, err
		}
	}
}

// pop takes an event from the buffer. If the buffer is empty, it counts the caller as waiting and
// returns a channel to wait on.
func (s *DurableSubscription) pop(forBody bool) (e Event, more <-chan struct{}, err error) {
	defer s.signalProgress()
	s.mu.Lock()
	now := time.Now()
	err = s.terminal
	s.dropExpiredLocked(now)
	if s.closing || s.ctx.Err() != nil {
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
	inBody := forBody && s.holdsBodies
	s.held[e.Number] = s.newHold(e.Attempt, inBody, now)
	if forBody {
		s.bodies++
	}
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

func (s *DurableSubscription) signalProgress() {
	select {
	case s.progress <- struct{}{}:
	default:
	}
}

// Close ends this subscriber. It sends the outcomes that it has been given, and waits up to
// 5 s for them. The subscription remains, and unacknowledged events go to other subscribers.
//
// While the body of a loop over [DurableSubscription.All] runs, Close gives back only the
// prefetched events, and returns at once. The body can still extend, retry and acknowledge its
// event, and the subscriber ends with the loop.
func (s *DurableSubscription) Close() error {
	s.mu.Lock()
	s.closing = true
	s.more.Wake()
	idle := s.bodies == 0
	s.mu.Unlock()
	if idle {
		s.shutDown()
	} else {
		s.signalProgress()
	}
	return nil
}

func (s *DurableSubscription) shutDown() {
	s.awaitAcks()
	s.cancel(core.ErrClosed)
	s.running.Wait()
	s.returnUnfinished()
}
