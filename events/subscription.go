package events

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

const (
	readWait       = time.Second // that a node may keep a question for events
	readTimeout    = time.Second // beyond that, until the node is given up
	attemptTimeout = readWait + readTimeout
)

// SubscribeOptions say what to subscribe to.
type SubscribeOptions struct {
	Topics      []string // exact, or with wildcard tokens: "prices.*.eur", "prices.>"
	Expressions []string // regular expressions of Python, case-insensitive, matched at the beginning of a topic
	Policy      Policy   // empty means DropOldest
	Queue       int      // events; zero means DefaultQueue
}

// check finds mistakes before a node is asked.
func (o *SubscribeOptions) check() (map[string]any, error) {
	if len(o.Topics)+len(o.Expressions) == 0 {
		return nil, errors.New("events: nothing to subscribe to: give topics or expressions")
	}
	for _, s := range o.Topics {
		if _, err := ParsePattern(s); err != nil {
			return nil, fmt.Errorf("events: %w", err)
		}
	}
	for _, s := range o.Expressions {
		if _, err := ParseExpression(s); err != nil {
			return nil, fmt.Errorf("events: %w", err)
		}
	}
	policy, err := ParsePolicy(string(o.Policy))
	if err != nil {
		return nil, fmt.Errorf("events: %w", err)
	}
	queue, err := protocol.CheckQueue(o.Queue)
	if err != nil {
		return nil, fmt.Errorf("events: %w", err)
	}
	return map[string]any{"topics": protocol.List(o.Topics), "expressions": protocol.List(o.Expressions), "policy": string(policy), "queue": queue}, nil
}

// Subscription is a stream of events. Next and All are for one goroutine at a time; Close may be
// called by any.
type Subscription struct {
	c       *Client
	options map[string]any
	ctx     context.Context // ends with the subscription
	cancel  context.CancelCauseFunc
	closed  atomic.Bool   // by Close of the subscription itself
	done    chan struct{} // closed when the reader has ended
	results chan readResult

	// Of the goroutine that calls Next.
	current  readResult
	head     Event // what the events of the current run have in common
	seen     protocol.PublisherSet
	terminal error
}

// readResult is what the reader gives to Next: a batch, or why there is a gap, or the end.
type readResult struct {
	batch protocol.Batch
	lost  *LostError
	end   error
}

// Subscribe returns a subscription once a node has it: events published from then on, through any
// node of the cluster, are heard. ctx bounds only that. The error is a [python.PermissionError] if
// the program may not subscribe to all that it asks for.
func (c *Client) Subscribe(ctx context.Context, opts SubscribeOptions) (*Subscription, error) {
	options, err := opts.check()
	if err != nil {
		return nil, &core.LocalError{Err: err}
	}
	s := &Subscription{c: c, options: options, done: make(chan struct{}), results: make(chan readResult)}
	s.ctx, s.cancel = context.WithCancelCause(c.ctx)
	ctx, cancel := c.withLifetime(ctx, openTimeout)
	defer cancel()
	conn, err := s.open(ctx, python.URI{}, true)
	if err == nil && !c.start(func() { s.read(conn) }) {
		conn.proxy.Close()
		err = core.ErrClosed
	}
	if err != nil {
		s.cancel(err)
		return nil, err
	}
	return s, nil
}

// streamConn is a stream at a node, and the connection that it is read by.
type streamConn struct {
	node     python.URI
	proxy    *core.Proxy
	id       string
	answered bool // a read has succeeded, so the next stream is opened without backoff
}

// open makes a stream at another node than the one that the subscription has left, if there is one.
// A new subscription ends when no node lets the client in. One that was heard already outlives a
// mistake with certificates or secrets.
func (s *Subscription) open(ctx context.Context, left python.URI, anew bool) (conn *streamConn, err error) {
	nodes := s.c.group(awayFrom(left), attemptTimeout, -1) // ctx bounds it
	defer nodes.Close()
	// A stream that was opened without our knowing ends by itself, so that opening may be repeated.
	attempt := func(ctx context.Context, node python.URI, _ failover.Conn) error {
		c := &streamConn{node: node, proxy: core.NewProxy(node, s.c.opts.Proxy)}
		if err := notExecutedIfClosing(c.proxy.Call(ctx, "open_stream", &c.id, s.options)); err != nil {
			c.proxy.Close()
			return err
		}
		conn = c
		return nil
	}
	for wait := newBackoff(); ; {
		err = nodes.Do(ctx, "open_stream", expose.Idempotent, attempt)
		if err == nil || anew || !errors.Is(err, core.ErrNotAdmitted) || !pause(ctx, &wait) {
			return conn, err
		}
	}
}

// awayFrom returns a policy that chooses at random, but only if there is no other node the one that
// was left.
func awayFrom(left python.URI) failover.Picker {
	return func(members []failover.Member) int {
		i := rand.IntN(len(members))
		if members[i].URI == left {
			i = (i + 1) % len(members)
		}
		return i
	}
}

// read asks for events until the subscription ends, at one node after the other.
func (s *Subscription) read(conn *streamConn) {
	defer close(s.done)
	wait := newBackoff()
	for {
		reason, end := s.follow(conn)
		if end != nil || s.ctx.Err() != nil {
			s.leave(conn)
			s.deliver(readResult{end: end})
			return
		}
		from := conn.node
		s.leaveAsync(conn)
		if conn.answered {
			wait.Reset()
		} else if !pause(s.ctx, &wait) {
			return
		}
		next, err := s.open(s.ctx, from, false)
		if err != nil {
			s.deliver(readResult{end: &EndedError{err.Error(), err}})
			return
		}
		conn = next
		to := conn.node
		s.c.opts.Logger.Info("events: moved", "from", from.String(), "to", to.String(), "reason", reason)
		s.deliver(readResult{lost: &LostError{Reason: fmt.Sprintf("node %s: %v; now at %s", address(from), reason, address(to))}})
	}
}

// address is a node's host:port, as a person would give it.
func address(uri python.URI) string {
	_, address := uri.Address()
	return address
}

// follow hands out batches until the stream breaks, which has a reason, or the subscription is to
// end.
func (s *Subscription) follow(conn *streamConn) (reason, end error) {
	for {
		b, err := s.readBatch(conn)
		if errors.Is(err, python.PermissionError) {
			conn.id = "" // the node has ended it
			return nil, &EndedError{err.Error(), err}
		}
		if err != nil {
			return err, nil
		}
		if b.Status == protocol.StreamOpen {
			conn.answered = true
		}
		if !b.IsEmpty() || b.Lost > 0 || b.Reason != "" && b.Status == protocol.StreamOpen {
			if !s.deliver(readResult{batch: b}) {
				return nil, nil
			}
		}
		switch b.Status {
		case protocol.StreamGone:
			conn.id = "" // there is nothing to close
			return errors.New(b.Reason), nil
		case protocol.StreamCut:
			return nil, &EndedError{b.Reason, nil}
		}
	}
}

// readBatch reads a batch. The error does not name the node.
func (s *Subscription) readBatch(conn *streamConn) (protocol.Batch, error) {
	ctx, cancel := context.WithTimeout(s.ctx, attemptTimeout)
	defer cancel()
	call := core.NewInvocation("read_stream")
	defer call.Free()
	call.Args.String(conn.id)
	call.Args.Float64(readWait.Seconds())
	err := conn.proxy.Invoke(ctx, call)
	if errors.Is(err, context.DeadlineExceeded) {
		return protocol.Batch{}, fmt.Errorf("no answer in %v", attemptTimeout)
	}
	if e, ok := errors.AsType[*core.TransportError](err); ok {
		return protocol.Batch{}, e.Err
	}
	if err != nil {
		return protocol.Batch{}, err
	}
	raw := call.Result.Bytes()
	if err := call.Result.Err(); err != nil {
		return protocol.Batch{}, err
	}
	return protocol.ParseBatch(raw)
}

// deliver waits until Next takes something; false if the subscription has ended.
func (s *Subscription) deliver(h readResult) bool {
	select {
	case s.results <- h:
		return true
	case <-s.ctx.Done():
		return false
	}
}

// leave ends the stream, if there is one, and the connection.
func (s *Subscription) leave(conn *streamConn) {
	defer conn.proxy.Close()
	if conn.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	conn.proxy.Call(ctx, "close_stream", nil, conn.id) // or it ends by itself
}

// leaveAsync is leave without the wait for a node that did not answer as it should. If it is there
// nevertheless, publishers would wait for the stream if that has the policy Block.
func (s *Subscription) leaveAsync(conn *streamConn) {
	if !s.c.start(func() { s.leave(conn) }) {
		conn.proxy.Close()
	}
}

// Next returns the next event. A *[LostError] tells of events that were lost at this place, and is
// not the end. Other errors are: the cause of ctx when that ended (the subscription goes on),
// [core.ErrClosed] after Close, and a *[EndedError] when the policy Disconnect ended the
// subscription, or the program may not subscribe any more. While no node answers, Next waits.
func (s *Subscription) Next(ctx context.Context) (e Event, err error) {
	// Most events are the next one of a run that was looked at before.
	if b := &s.current.batch; b.Left > 0 && !s.closed.Load() && !s.c.closed.Load() {
		if message := b.NextMessage(); message != nil {
			e = s.head
			e.payload = message
			return e, nil
		}
	}
	return s.await(ctx)
}

func (s *Subscription) await(ctx context.Context) (Event, error) {
	for {
		if s.ctx.Err() != nil {
			return Event{}, core.ErrClosed
		}
		if e, ok, err := s.fromBatch(); ok || err != nil {
			return e, err
		}
		if s.terminal != nil {
			return Event{}, s.terminal
		}
		select {
		case h := <-s.results:
			h.batch.Head.Topic = s.current.batch.Head.Topic // the next run mostly has the same
			s.current, s.terminal = h, h.end
		case <-s.ctx.Done():
		case <-ctx.Done():
			return Event{}, context.Cause(ctx)
		}
	}
}

// fromBatch returns the next event, or loss, of the batch that is at hand.
func (s *Subscription) fromBatch() (e Event, ok bool, err error) {
	if lost := s.current.lost; lost != nil {
		s.current.lost = nil
		return Event{}, false, lost
	}
	b := &s.current.batch
	if b.Lost > 0 || b.Reason != "" && b.Status == protocol.StreamOpen {
		lost := &LostError{Count: b.Lost, Reason: b.Reason}
		if b.Lost, b.Reason = 0, ""; lost.Reason == "" {
			lost.Reason = "queue full"
		}
		return Event{}, false, lost
	}
	for !b.IsEmpty() {
		var next protocol.Event
		if b.Left == 0 {
			err = s.nextRun()
		} else if next, err = b.Next(); err == nil {
			e = s.head
			e.payload = next.Payload
			return e, true, nil
		}
		if err != nil {
			return Event{}, false, &LostError{Reason: err.Error()}
		}
	}
	return Event{}, false, nil
}

// nextRun begins the next run of the batch, without the events that come late or twice: by a node
// from which the subscription, or their publisher, has moved.
func (s *Subscription) nextRun() error {
	b := &s.current.batch
	if err := b.NextRun(); err != nil {
		return err
	}
	s.head = Event{Topic: b.Head.Topic, Time: b.Head.Time, serializer: b.Head.Serializer}
	late, _ := s.seen.Advance(b.Head.Publisher, b.Head.Sequence, int(b.Left), "")
	for range late {
		if _, err := b.Next(); err != nil {
			return err
		}
	}
	return nil
}

// All returns the events until ctx ends, or the subscription; the last error is yielded if it is
// not that of ctx. After a *[LostError] the loop can go on.
func (s *Subscription) All(ctx context.Context) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for ctx.Err() == nil {
			e, err := s.Next(ctx)
			_, lost := errors.AsType[*LostError](err)
			if err != nil && ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
				return
			}
			if !yield(e, err) || err != nil && !lost {
				return
			}
		}
	}
}

// Close ends the subscription.
func (s *Subscription) Close() error {
	s.closed.Store(true)
	s.cancel(core.ErrClosed)
	<-s.done
	return nil
}

// LostError tells a subscriber that events are missing.
type LostError struct {
	Count  uint64 // zero if nobody knows how many, perhaps none
	Reason string // "queue full", "node n2:9090: connection refused; now at n3:9090"
}

func (e *LostError) Error() string {
	if e.Count == 0 {
		return "events: some may be lost: " + e.Reason
	}
	return fmt.Sprintf("events: %d lost: %s", e.Count, e.Reason)
}

// EndedError tells a subscriber that its node ended the subscription.
type EndedError struct {
	Reason string
	cause  error // nil for its policy
}

func (e *EndedError) Error() string { return "events: subscription ended: " + e.Reason }

// Unwrap returns a [python.PermissionError] if the program may not subscribe any more.
func (e *EndedError) Unwrap() error { return e.cause }
