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
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/callmeta"
)

const (
	readWait       = time.Second // how long a node may hold a long poll
	readTimeout    = time.Second // additional time after which the client fails over
	attemptTimeout = readWait + readTimeout
)

// SubscribeOptions say what [Client.Subscribe] subscribes to. At least one topic or expression is
// required.
type SubscribeOptions struct {
	Topics      []string // exact, or with wildcard tokens: "prices.*.eur", "prices.>"
	Expressions []string // Python regular expressions, case-insensitive, matched at the start of a topic
	Policy      Policy   // empty means DropOldest
	Queue       int      // capacity in events, up to MaxQueue; zero means DefaultQueue
}

// check validates the options, and returns them as the argument of open_stream.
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

// Subscription is a live stream of events, delivered at most once. Only one goroutine at a time may
// call Next or All. Any goroutine may call Close.
type Subscription struct {
	c       *Client
	options map[string]any
	ctx     context.Context // ends with the subscription
	cancel  context.CancelCauseFunc
	closed  atomic.Bool   // set by Close, but not when the client closes
	done    chan struct{} // closed when the read goroutine has returned
	results chan readResult

	// State of the goroutine that calls Next.
	current  readResult
	head     Event // what the events of the current run have in common
	seen     protocol.PublisherSet
	terminal error
}

// readResult is what the read goroutine passes to Next: a batch, a gap, or the end.
type readResult struct {
	batch protocol.Batch
	lost  *LostError
	end   error
}

// Subscribe returns once a node has the subscription. It then receives the events that are
// published at any node. The context bounds only the call, not the subscription. The error is a
// [python.PermissionError] if the ACL denies any of the topics. An event arrives once, however many
// of the patterns match it.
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

// streamConn is a stream at a node, with the connection that reads it.
type streamConn struct {
	node     python.URI
	proxy    *core.Proxy
	id       string
	answered bool // a read has succeeded, so the next stream is opened without backoff
}

// open creates a stream, at another node than left if possible. An authentication failure ends a
// new subscription (anew). An established one retries, so that it survives a mistake with
// certificates or secrets.
func (s *Subscription) open(ctx context.Context, left python.URI, anew bool) (conn *streamConn, err error) {
	nodes := s.c.group(awayFrom(left), attemptTimeout, -1) // ctx bounds it
	defer nodes.Close()
	// A retry is safe: a stream whose id never reached the client expires at the node.
	attempt := func(ctx context.Context, node python.URI, _ failover.Conn) error {
		c := &streamConn{node: node, proxy: core.NewProxy(node, s.c.opts.Proxy)}
		err := s.c.avoidCutOff(ctx, func(ctx context.Context) error {
			return notExecutedIfClosing(c.proxy.Call(ctx, "open_stream", &c.id, s.options))
		})
		if err != nil {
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

// awayFrom returns a picker that chooses a random node, and left only if there is no other.
func awayFrom(left python.URI) failover.Picker {
	return func(members []failover.Member) int {
		i := rand.IntN(len(members))
		if members[i].URI == left {
			i = (i + 1) % len(members)
		}
		return i
	}
}

// read polls for events until the subscription ends, and fails over when a stream breaks.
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

// follow passes the batches of one stream to Next. It returns a reason if the stream broke, or end
// if the subscription must end.
func (s *Subscription) follow(conn *streamConn) (reason, end error) {
	for {
		var b protocol.Batch
		err := s.c.avoidCutOff(s.ctx, func(ctx context.Context) (err error) {
			b, err = conn.readBatch(ctx)
			return err
		})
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
		if !b.IsEmpty() || b.Lost > 0 || (b.Reason != "" && b.Status == protocol.StreamOpen) {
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

// readBatch makes one long poll. The error does not name the node.
func (conn *streamConn) readBatch(ctx context.Context) (protocol.Batch, error) {
	ctx, cancel := callmeta.WithSilenceLimit(ctx, attemptTimeout)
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

// deliver waits until Next takes h. It returns false if the subscription has ended.
func (s *Subscription) deliver(h readResult) bool {
	select {
	case s.results <- h:
		return true
	case <-s.ctx.Done():
		return false
	}
}

// leave closes the stream, if there is one, and the connection.
func (s *Subscription) leave(conn *streamConn) {
	defer conn.proxy.Close()
	if conn.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	conn.proxy.Call(ctx, "close_stream", nil, conn.id) // on failure the stream expires
}

// leaveAsync calls leave in the background, because the node may be unreachable. The stream must
// still be closed: on a live node, an abandoned stream with the policy Block would hold up
// publishers.
func (s *Subscription) leaveAsync(conn *streamConn) {
	if !s.c.start(func() { s.leave(conn) }) {
		conn.proxy.Close()
	}
}

// Next returns the next event, and waits while no node is reachable.
//
// The subscription continues after a *[LostError], which marks a gap in the stream, and after ctx
// ends. The other errors are final: [core.ErrClosed] after Close, and an *[EndedError] if the
// policy [Disconnect] ended the subscription or the ACL now denies it.
func (s *Subscription) Next(ctx context.Context) (e Event, err error) {
	// Fast path: the next event of a run whose head is already decoded and deduplicated.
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
			h.batch.Head.Topic = s.current.batch.Head.Topic // saves an allocation if the next run has the same topic
			s.current, s.terminal = h, h.end
		case <-s.ctx.Done():
		case <-ctx.Done():
			return Event{}, context.Cause(ctx)
		}
	}
}

// fromBatch returns the next event or loss of the current batch.
func (s *Subscription) fromBatch() (e Event, ok bool, err error) {
	if lost := s.current.lost; lost != nil {
		s.current.lost = nil
		return Event{}, false, lost
	}
	b := &s.current.batch
	if b.Lost > 0 || (b.Reason != "" && b.Status == protocol.StreamOpen) {
		lost := &LostError{Count: b.Lost, Reason: b.Reason}
		b.Lost, b.Reason = 0, ""
		if lost.Reason == "" {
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

// nextRun starts the next run of the batch. It skips events that are duplicates or out of order,
// which happens after the subscription or their publisher has failed over.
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

// All yields the results of [Subscription.Next] until ctx or the subscription ends. It continues
// after a *[LostError], and does not yield the error of ctx.
func (s *Subscription) All(ctx context.Context) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for ctx.Err() == nil {
			e, err := s.Next(ctx)
			_, lost := errors.AsType[*LostError](err)
			if err != nil && ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
				return
			}
			if !yield(e, err) || (err != nil && !lost) {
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

// LostError reports a gap in a [Subscription], which continues after it.
type LostError struct {
	Count  uint64 // number of lost events; zero if it is unknown, and there may be none
	Reason string // "queue full", "node n2:9090: connection refused; now at n3:9090"
}

func (e *LostError) Error() string {
	if e.Count == 0 {
		return "events: some may be lost: " + e.Reason
	}
	return fmt.Sprintf("events: %d lost: %s", e.Count, e.Reason)
}

// EndedError reports that the node has ended a [Subscription].
type EndedError struct {
	Reason string
	cause  error // nil if the policy Disconnect ended it
}

func (e *EndedError) Error() string { return "events: subscription ended: " + e.Reason }

// Unwrap returns a [python.PermissionError] if the ACL now denies the subscription, and otherwise
// nil.
func (e *EndedError) Unwrap() error { return e.cause }
