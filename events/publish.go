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
	"github.com/pyro-cluster/pyro-cluster/internal/notify"
)

const (
	maxWaitingBatches   = 4                             // that may wait before publishers have to
	publishTimeout      = BlockTimeout + 10*time.Second // for the answer to one batch
	publishRetryTimeout = 30 * time.Second              // of trying, while nodes surely do not get a batch
	confirmTimeout      = 5 * time.Second               // of asking, when a node may have got it
)

// publisher gathers events while a call is under way, and sends them with the next: one call at a
// time, so that they stay in order.
type publisher struct {
	id       protocol.PublisherID
	encoder  python.Serializer
	sequence uint64        // of the last event sent; only the sender's
	work     chan struct{} // has a token when there is something to send

	mu      sync.Mutex       // guards what follows, and the batches
	filling *outgoingBatch   // nil if there is none
	waiting []*outgoingBatch // full ones, to be sent first
	room    notify.Broadcast // woken when a batch is taken
	running bool             // there is a sender
	ended   bool             // there is none any more
	last    *outgoingBatch   // the one that an event was added to last
	failure error            // the first since the last Flush
}

// outgoingBatch is events that one call publishes.
type outgoingBatch struct {
	events  []byte
	count   int
	removed []span        // of events, which are not to be sent
	sent    bool          // a node may have it, or be getting it: it is too late to remove events
	refused error         // why the last node that was asked does not have it
	done    chan struct{} // closed when it was answered, or failed
	// Once done is closed:
	err     error            // of the events whose topics are not in kept
	results map[string]error // by durable topic, and by topic that the program may not publish to
}

// outcome returns what became of an event for a topic.
func (b *outgoingBatch) outcome(topic string) error {
	if err, ok := b.results[foldTopic(topic)]; ok {
		return err
	}
	return b.err
}

// record takes what a node says about single topics.
func (b *outgoingBatch) record(results []protocol.AppendResult) {
	for _, k := range results {
		if b.results == nil {
			b.results = map[string]error{}
		}
		if b.results[k.Topic] = clientError(k.Topic, k.Err()); k.Unsure {
			b.results[k.Topic] = errNoQuorum
		}
	}
}

var errNoQuorum = errors.New("events: no majority of the nodes answers: the event may have been published")

// batchBuffers is memory for the events of batches.
var batchBuffers = sync.Pool{New: func() any { return new([]byte) }}

// span is where an event is in the events of a batch.
type span struct{ from, to int }

func (p *publisher) init() {
	p.encoder, _ = python.SerializerByName(protocol.DefaultSerializer)
	p.work = make(chan struct{}, 1)
}

// Publish publishes a message, any value that [core.Proxy.Call] takes as an argument, and waits
// until a node has it. Calls of several goroutines share messages to the node. The order of a
// program's events is that in which it calls Publish.
//
// On error the event may have been published, unless [core.OutcomeOf] says that it was not. It is
// never sent twice: what a node surely did not get goes to another one, until ctx ends or for half
// a minute. When ctx ends, the event is taken back, unless a node may have it by then.
//
// If the topic is durable, Publish waits until a majority of the nodes has the event on disk. When
// a node does not answer, the others are asked for 5 s whether the topic has the event, and it is
// added if not. The error wraps [ErrDiskFull] or [ErrUnknownTopic] if the topic did not take it.
//
// The error is a [python.PermissionError] if the program may not publish to the topic.
func (c *Client) Publish(ctx context.Context, topic string, message any) error {
	batch, event, err := c.add(ctx, topic, message)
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

// PublishAsync is Publish without the wait; it waits only for room in the client's buffer. Flush
// tells the first error.
func (c *Client) PublishAsync(ctx context.Context, topic string, message any) error {
	_, _, err := c.add(ctx, topic, message)
	return err
}

// Flush waits until nodes have all that was published before, and returns the first error since the
// last Flush.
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
	p.failure = nil
	return err
}

// add puts an event into the batch that is filling, once there is room.
func (c *Client) add(ctx context.Context, topic string, message any) (*outgoingBatch, span, error) {
	if err := CheckTopic(topic); err != nil {
		return nil, span{}, &core.LocalError{Err: fmt.Errorf("events: %w", err)}
	}
	for {
		batch, event, room, err := c.tryAdd(topic, message)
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

// tryAdd puts an event into the batch that is filling, or returns what to wait for before it is
// tried again.
func (c *Client) tryAdd(topic string, message any) (batch *outgoingBatch, event span, room <-chan struct{}, err error) {
	p := &c.publisher
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = p.running || c.start(c.send)
	if p.ended || !p.running {
		return nil, span{}, nil, core.ErrClosed
	}
	if len(p.waiting) < maxWaitingBatches {
		batch, event, err = p.put(topic, message)
		return batch, event, nil, err
	}
	return nil, span{}, p.room.Channel(), nil
}

// put encodes an event into the batch that is filling. p.mu is held.
func (p *publisher) put(topic string, message any) (*outgoingBatch, span, error) {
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

// remove takes an event back because its publisher gave up. The error tells whether it may have
// been published nevertheless.
func (p *publisher) remove(b *outgoingBatch, event span, cause error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if b.sent {
		return cause
	}
	b.removed = append(b.removed, event)
	return notPublished(cause, b.refused)
}

// notPublished is the error for an event that no node has got, and the reason of the last one that
// was asked, if one was.
func notPublished(cause, refused error) error {
	if refused != nil {
		cause = fmt.Errorf("%w: %w", cause, refused)
	}
	return &core.TransportError{Endpoint: ObjectID, Op: "publish", Err: cause}
}

// remaining is the events that were not removed.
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
	nodes := c.group(c.session.PickOr(failover.PickFirst()), attemptTimeout, publishRetryTimeout)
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

// finish tells what became of a batch.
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
	close(b.done)
}

// end fails what was not sent, and what comes later.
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

// begin returns the events of a batch that are to be sent, if there are any, from when on it is too
// late to remove one.
func (p *publisher) begin(b *outgoingBatch) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	b.sent = true
	return b.remaining()
}

// refuse notes that a node surely did not get a batch.
func (p *publisher) refuse(b *outgoingBatch, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b.sent, b.refused = false, err
}

// publish sends a batch to one node after the other until one may have it. Then it makes sure that
// the durable topics have their events. The error is that of the events for others.
func (c *Client) publish(nodes *failover.Proxy, b *outgoingBatch) error {
	p := &c.publisher
	first := p.sequence + 1
	p.sequence += uint64(b.count)
	var results []protocol.AppendResult
	var events []byte
	err := nodes.Do(c.ctx, "publish_events", expose.Plain, func(ctx context.Context, _ python.URI, node failover.Conn) error {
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
			p.refuse(b, err)
		}
		return err
	})
	b.record(results)
	unsure := slices.ContainsFunc(results, func(k protocol.AppendResult) bool { return k.Unsure })
	if unsure || core.OutcomeOf(err) == core.CallUnknown {
		return c.confirm(nodes, b, first, events, err)
	}
	return err
}

// confirm finds out what became of a batch that a node may have, as far as that can be known: the
// durable topics take each event once, however often it is sent.
func (c *Client) confirm(nodes *failover.Proxy, b *outgoingBatch, first uint64, events []byte, cause error) error {
	ctx, cancel := context.WithTimeout(c.ctx, confirmTimeout)
	defer cancel()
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
		return nil // there are no others
	}
	return cause
}
