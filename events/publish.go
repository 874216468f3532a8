package events

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/notify"
)

const (
	maxWaitingBatches   = 4                             // full batches that the client buffers before publishers block
	publishTimeout      = BlockTimeout + 10*time.Second // how long to wait for the reply to one batch
	publishRetryTimeout = 30 * time.Second              // the default of ClientOptions.PublishRetryTimeout
	confirmTimeout      = 5 * time.Second               // how long to query the outcome of a batch that a node may have
	drainTimeout        = 10 * time.Second              // the default of ClientOptions.CloseTimeout
)

// publisher batches the events that arrive while a call is in flight, and sends them with the next
// call. Only one call is in flight at a time, which keeps the events in order.
type publisher struct {
	id       protocol.PublisherID
	encoder  python.Serializer
	sequence uint64        // sequence number of the last event sent; only the send goroutine uses it
	work     chan struct{} // has a token when there is something to send

	mu      sync.Mutex       // guards what follows, and the batches
	filling *outgoingBatch   // nil if there is none
	waiting []*outgoingBatch // full batches, oldest first
	room    notify.Broadcast // woken when a batch is taken
	running bool             // the send goroutine has started
	ended   bool             // no more events are accepted
	last    *outgoingBatch   // the batch that holds the newest event
	failure error            // the first error since the last Flush

	// Close is concerned only with the events of PublishAsync, since Publish returns its own error.
	lastAsync    *outgoingBatch // the batch that holds the newest of them
	asyncFailed  int            // how many have failed since the last Flush
	asyncFailure error          // the error of the first that has
}

// outgoingBatch holds the events of one publish_events call.
type outgoingBatch struct {
	events  []byte
	count   int
	async   []topicRun    // the events of PublishAsync
	removed []span        // events whose publishers have canceled them
	sent    bool          // a node may have it, so it is too late to remove events
	refused error         // why the last attempt did not reach a node
	done    chan struct{} // closed when the outcome is known
	// Once done is closed:
	err     error            // outcome for the topics that are not in results
	results map[string]error // outcome for each durable topic, and each that the ACL denies
}

// topicRun counts consecutive events of one topic.
type topicRun struct {
	topic string
	count int
}

// noteAsync records that the batch has got an event from PublishAsync.
func (b *outgoingBatch) noteAsync(topic string) {
	if len(b.async) == 0 || b.async[len(b.async)-1].topic != topic {
		b.async = append(b.async, topicRun{topic: topic})
	}
	b.async[len(b.async)-1].count++
}

// outcome returns the error for the batch's events of a topic, or nil.
func (b *outgoingBatch) outcome(topic string) error {
	if err, ok := b.results[foldTopic(topic)]; ok {
		return err
	}
	return b.err
}

// record stores the per-topic results of a reply.
func (b *outgoingBatch) record(results []protocol.AppendResult) {
	for _, k := range results {
		if b.results == nil {
			b.results = map[string]error{}
		}
		b.results[k.Topic] = clientError(k.Topic, k.Err())
		if k.Unsure {
			b.results[k.Topic] = errNoQuorum
		}
	}
}

var errNoQuorum = errors.New("events: no quorum: the event may have been published")

// batchBuffers pools the buffers of outgoing batches.
var batchBuffers = sync.Pool{New: func() any { return new([]byte) }}

// span is the position of an event in the buffer of a batch.
type span struct{ from, to int }

func (p *publisher) init() {
	p.encoder, _ = python.SerializerByName(protocol.DefaultSerializer)
	p.work = make(chan struct{}, 1)
}

// Publish sends a message to the present subscribers of a topic, and waits until a node has it. The
// message is any value that [core.Proxy.Call] takes as an argument. Concurrent calls are batched,
// and a client's events keep the order of its calls. For an event that must be stored, use
// [Client.Append].
//
// An event is never published twice. While it is certain that no node has it, the client tries
// other nodes, until ctx ends or for [ClientOptions].PublishRetryTimeout, which is 30 s by default.
// When ctx ends, the event is withdrawn unless a node may already have it. After an error the event
// may have been published, unless [core.OutcomeOf] says that it was not.
//
// If the node knows the topic as durable, Publish waits until a quorum has the event on disk. Without a
// reply, the client retries at the others for 5 s, and the topic deduplicates. The error wraps
// [ErrDiskFull] or [ErrUnknownTopic] if the topic rejected the event, and [ErrOverloaded] if the
// nodes refused it until the client gave up.
//
// The error is a [python.PermissionError] if the ACL denies publishing to the topic.
func (c *Client) Publish(ctx context.Context, topic string, message any) error {
	batch, event, err := c.add(ctx, topic, message, false)
	if err != nil {
		return err
	}
	select {
	case <-batch.done:
		return batch.outcome(topic)
	case <-ctx.Done():
		return c.publisher.remove(batch, event, context.Cause(ctx))
	}
}

// PublishAsync is like [Client.Publish], but waits only for room in the client's buffer.
// [Client.Flush] or [Client.Close] reports later errors.
func (c *Client) PublishAsync(ctx context.Context, topic string, message any) error {
	_, _, err := c.add(ctx, topic, message, true)
	return err
}

// Flush waits until the outcome of all events published so far is known. It returns the first error
// since the last Flush.
func (c *Client) Flush(ctx context.Context) error {
	p := &c.publisher
	p.mu.Lock()
	last := p.last
	p.mu.Unlock()
	if last != nil {
		select {
		case <-last.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	err := p.failure
	p.failure, p.asyncFailed, p.asyncFailure = nil, 0, nil
	return err
}

// drain stops accepting events, and waits until those of PublishAsync have an outcome, or for timeout.
func (p *publisher) drain(timeout time.Duration) {
	p.mu.Lock()
	p.ended = true
	p.room.Wake()
	last := p.lastAsync
	p.mu.Unlock()
	if last == nil {
		return
	}
	select {
	case <-last.done:
	case <-time.After(timeout):
	}
}

// takeAsyncFailure returns an error for the failed events of PublishAsync that no call has reported yet.
func (p *publisher) takeAsyncFailure() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	count, cause := p.asyncFailed, p.asyncFailure
	p.asyncFailed, p.asyncFailure = 0, nil
	if count == 0 {
		return nil
	}
	return fmt.Errorf("events: close: %d of the events of PublishAsync may not have been published: %w", count, cause)
}

// add appends an event to the current batch, and waits for room if necessary.
func (c *Client) add(ctx context.Context, topic string, message any, isAsync bool) (*outgoingBatch, span, error) {
	if err := CheckTopic(topic); err != nil {
		return nil, span{}, &core.LocalError{Err: fmt.Errorf("events: %w", err)}
	}
	for {
		batch, event, room, err := c.tryAdd(topic, message, isAsync)
		if room == nil {
			return batch, event, err
		}
		select {
		case <-room:
		case <-ctx.Done():
			return nil, span{}, notPublished(context.Cause(ctx), nil)
		}
	}
}

// tryAdd appends an event to the current batch. If the buffer is full, it returns a channel to wait
// on before the next try.
func (c *Client) tryAdd(topic string, message any, isAsync bool) (batch *outgoingBatch, event span, room <-chan struct{}, err error) {
	p := &c.publisher
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = p.running || c.start(c.send)
	if p.ended || !p.running {
		return nil, span{}, nil, core.ErrClosed
	}
	if len(p.waiting) < maxWaitingBatches {
		batch, event, err = p.put(topic, message, isAsync)
		return batch, event, nil, err
	}
	return nil, span{}, p.room.Channel(), nil
}

// put encodes an event into the current batch. The caller holds p.mu.
func (p *publisher) put(topic string, message any, isAsync bool) (*outgoingBatch, span, error) {
	b := p.filling
	if b == nil {
		b = &outgoingBatch{events: *batchBuffers.Get().(*[]byte), done: make(chan struct{})}
	}
	encoded, err := protocol.AppendSubmission(b.events, topic, p.encoder, message)
	if err != nil {
		return nil, span{}, &core.LocalError{Err: err}
	}
	if p.filling == nil {
		p.filling = b
	}
	event := span{len(b.events), len(encoded)}
	b.events = encoded
	b.count++
	p.last = b
	if isAsync {
		b.noteAsync(topic)
		p.lastAsync = b
	}
	if b.count == protocol.MaxPublishEvents || len(b.events) >= protocol.BatchBytes {
		p.waiting = append(p.waiting, b)
		p.filling = nil
	}
	select {
	case p.work <- struct{}{}:
	default:
	}
	return b, event, nil
}

// remove withdraws an event whose caller has given up. The error says whether it may have been
// published anyway.
func (p *publisher) remove(b *outgoingBatch, event span, cause error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if b.sent {
		return cause
	}
	b.removed = append(b.removed, event)
	return notPublished(cause, b.refused)
}

// notPublished returns the error for an event that reached no node. Refused is the error of the
// last attempt, if there was one.
func notPublished(cause, refused error) error {
	if refused != nil {
		cause = fmt.Errorf("%w: %w", cause, refused)
	}
	return &core.TransportError{Endpoint: ObjectID, Op: "publish", Err: cause}
}

// remaining returns the encoded events without the withdrawn ones.
func (b *outgoingBatch) remaining() []byte {
	if len(b.removed) == 0 {
		return b.events
	}
	slices.SortFunc(b.removed, func(x, y span) int { return x.from - y.from })
	var rest []byte
	at := 0
	for _, r := range b.removed {
		rest = append(rest, b.events[at:r.from]...)
		at = r.to
	}
	return append(rest, b.events[at:]...)
}

// send publishes batches until the client is closed.
func (c *Client) send() {
	p := &c.publisher
	retryTimeout := cmp.Or(c.opts.PublishRetryTimeout, publishRetryTimeout)
	nodes := c.group(c.session.PickOr(failover.PickFirst()), attemptTimeout, retryTimeout)
	defer nodes.Close()
	defer p.end()
	for c.ctx.Err() == nil {
		if batch := p.take(); batch != nil {
			p.finish(batch, c.publish(nodes, batch))
			continue
		}
		select {
		case <-p.work:
		case <-c.ctx.Done():
		}
	}
}

// take returns the oldest batch; nil if there is nothing to send.
func (p *publisher) take() *outgoingBatch {
	p.mu.Lock()
	defer p.mu.Unlock()
	var b *outgoingBatch
	if len(p.waiting) > 0 {
		b = p.waiting[0]
		p.waiting = slices.Delete(p.waiting, 0, 1)
	} else {
		b, p.filling = p.filling, nil
	}
	p.room.Wake()
	return b
}

// finish reports the outcome of a batch to its publishers, and recycles its buffer.
func (p *publisher) finish(b *outgoingBatch, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.finishLocked(b, err)
	if cap(b.events) <= 2*protocol.BatchBytes {
		memory := b.events[:0]
		batchBuffers.Put(&memory)
	}
	b.events = nil // Flush holds the last batch
}

func (p *publisher) finishLocked(b *outgoingBatch, err error) {
	for _, refused := range b.results {
		p.failure = cmp.Or(p.failure, refused)
	}
	p.failure = cmp.Or(p.failure, err)
	b.sent, b.err = true, err
	for _, run := range b.async {
		if failure := b.outcome(run.topic); failure != nil {
			p.asyncFailed += run.count
			p.asyncFailure = cmp.Or(p.asyncFailure, failure)
		}
	}
	close(b.done)
}

// end fails all unsent batches, and all later calls.
func (p *publisher) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	if p.filling != nil {
		p.waiting = append(p.waiting, p.filling)
	}
	for _, b := range p.waiting {
		p.finishLocked(b, core.ErrClosed)
	}
	p.waiting, p.filling = nil, nil
	p.room.Wake()
}

// begin marks a batch as sent, so that no more events are withdrawn, and returns those to send.
func (p *publisher) begin(b *outgoingBatch) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	b.sent = true
	return b.remaining()
}

// refuse records that an attempt certainly did not reach a node, so events can be withdrawn again.
func (p *publisher) refuse(b *outgoingBatch, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b.sent, b.refused = false, err
}

// publish tries the nodes in turn until one may have the batch. If the outcome is unknown, it
// confirms the events of durable topics. The error applies to the events of all other topics.
func (c *Client) publish(nodes *failover.Proxy, b *outgoingBatch) error {
	p := &c.publisher
	first := p.sequence + 1
	p.sequence += uint64(b.count)
	var results []protocol.AppendResult
	var events []byte
	began := time.Now()
	submit := func(ctx context.Context, node failover.Conn) error {
		events = p.begin(b)
		if len(events) == 0 {
			return nil // all publishers gave up
		}
		ctx, cancel := context.WithTimeoutCause(ctx, publishTimeout, errors.New("events: no answer from the node"))
		defer cancel()
		err := notExecutedIfClosing(c.session.Follow(ctx, func(ctx context.Context) error {
			return node.Call(ctx, "publish_events", &results, p.id[:], int64(first), events)
		}))
		if core.OutcomeOf(err) == core.CallNotExecuted {
			p.refuse(b, markOverloaded(err))
		}
		if proxy, ok := node.(*core.Proxy); ok && errcode.Of(err) == errcode.CutOff {
			proxy.Release() // a load balancer may lead the next connection to another node
		}
		return err
	}
	err := nodes.Do(c.ctx, "publish_events", expose.Plain, func(ctx context.Context, _ python.URI, node failover.Conn) error {
		return c.avoidCutOff(ctx, func(ctx context.Context) error { return submit(ctx, node) })
	})
	b.record(results)
	unsure := slices.ContainsFunc(results, func(k protocol.AppendResult) bool { return k.Unsure })
	if unsure || core.OutcomeOf(err) == core.CallUnknown {
		timeout := confirmTimeout
		if unsure {
			// A node that has had no leader for a while replies at once, without waiting for one. The
			// client makes up for that wait.
			timeout = max(timeout, 2*confirmTimeout-time.Since(began))
		}
		ctx, cancel := context.WithTimeout(c.ctx, timeout)
		defer cancel()
		return c.confirm(ctx, nodes, b, first, events, err)
	}
	return markOverloaded(err)
}

// confirm resends a batch of unknown outcome, for its durable topics only. That is safe because
// they deduplicate by publisher and sequence number. It returns cause if any event remains unknown.
func (c *Client) confirm(ctx context.Context, nodes *failover.Proxy, b *outgoingBatch, first uint64, events []byte, cause error) error {
	var results []protocol.AppendResult
	err := nodes.Do(ctx, "confirm_events", expose.Idempotent, func(ctx context.Context, _ python.URI, node failover.Conn) error {
		return node.Call(ctx, "confirm_events", &results, c.publisher.id[:], int64(first), events)
	})
	if err != nil {
		return cause
	}
	b.record(results)
	count := 0
	for _, k := range results {
		count += k.Count
	}
	if count == b.count-len(b.removed) {
		return nil // every event has its own result
	}
	return cause
}
