package broker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/backoff"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	maxPushBackoff = 10 * time.Second // longest delay between attempts to reach a callback
	pushReadAhead  = 100              // events that a push consumer reads at once

	// pushAckWait is the ackWait of a push consumer. It is in effect unlimited: a call holds its
	// event until it ends.
	pushAckWait = 100 * 365 * 24 * time.Hour

	// maxOverdue bounds the calls of a callback that run beyond the timeout. Each occupies a thread
	// of a Python daemon.
	maxOverdue = 8

	// maxQueuedAcks bounds the handled events that queue while others are being acknowledged. With
	// those in flight, and one more on each side, up to 20 are redelivered when the leader fails.
	maxQueuedAcks = 9

	finalAckTimeout = time.Second // time that a stopping push consumer has for its last acknowledgements

	// After a callback fails, its event is redelivered with an exponential backoff between these
	// bounds.
	firstRedeliveryDelay = time.Second
	maxRedeliveryDelay   = 5 * time.Minute
)

// pushConsumer calls one callback of a durable subscription, one event at a time, while this node
// is the leader. The fence keeps a former leader, whose process may have been paused, from calling
// too.
//
// Python keeps running a call whose caller has disconnected. A pushConsumer that must stop
// therefore still waits for its call, and acknowledges the event if the call succeeds.
type pushConsumer struct {
	*member
	fence
	topic   uint64 // [fsm.Topic].Created
	proxy   *core.Proxy
	stop    context.CancelFunc // makes no further call
	abort   context.CancelFunc // also cancels the running calls
	handled chan uint64        // events to acknowledge
	slots   chan struct{}      // has a token for each running call
	calls   sync.WaitGroup
	done    chan struct{} // closed when it waits for no more calls, so that a successor may start

	stateMu   sync.Mutex // guards what follows
	consumer  consumer
	timeout   time.Duration
	removable bool                 // the subscription can do without the callback, see markRemovable
	failure   failure              // why the callback is unreachable
	running   map[uint64]time.Time // starts of the running calls, by offset
}

// run delivers events until ctx ends or the node steps down. Running calls continue until life
// ends.
func (c *pushConsumer) run(ctx, life context.Context) {
	var acks sync.WaitGroup
	acks.Go(func() { c.ackLoop(life) })
	c.work(ctx, life)
	close(c.handled)
	acks.Wait()
}

func (c *pushConsumer) work(ctx, life context.Context) {
	reached := c.id.isOfBus() // a subscriber of the bus is not probed until it has an event
	for retry := backoff.New(callbackRetry, maxPushBackoff); c.confirmLeadership(ctx); {
		var err error
		if !reached {
			err = c.ping(ctx) // holds no event, so other callbacks can get it meanwhile
		}
		if err == nil {
			c.checkConnection(ctx, c.proxy) // holds no event either
			err = c.deliverNext(ctx, life)
		}
		reached = err == nil
		switch {
		case reached:
			retry.Reset()
			continue
		case errors.Is(err, errNotLeader) || ctx.Err() != nil:
			return
		case errors.Is(err, errFenced):
			continue
		}
		if c.noteUnreachable(ctx, err) || !retry.Wait(ctx) {
			return
		}
	}
}

func (c *pushConsumer) ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	err := c.proxy.Ping(ctx)
	c.stateMu.Lock()
	defer c.stateMu.Unlock()
	// An object that lacks the method answers pings, too.
	if err == nil && !errors.Is(c.failure.err, python.AttributeError) {
		c.failure.record(nil)
	}
	return err
}

// deliverNext waits for an event, and calls the callback with it. The error is errNotLeader if the
// consumer must stop, and otherwise says why the callback did not get the event.
func (c *pushConsumer) deliverNext(ctx, life context.Context) error {
	select {
	case c.slots <- struct{}{}:
	case <-c.deposed:
		return errNotLeader
	case <-ctx.Done():
		return errNotLeader
	}
	events, err := c.take(ctx, c.member, 1, maxReadWait)
	if len(events) > 0 && c.confirmLeadership(ctx) {
		return c.deliver(life, &events[0])
	}
	<-c.slots
	c.ahead.events = nil
	switch {
	case len(events) > 0:
		c.requeue(events[0].Number)
		return errNotLeader
	case errors.Is(err, errNotLeader) || isRefused(err):
		return errNotLeader
	case err != nil:
		deadline.Sleep(ctx, callbackRetry)
	}
	return nil
}

// deliver makes a call, and waits for it until the subscription's timeout. An overdue call keeps
// its event, and runs concurrently with later ones.
func (c *pushConsumer) deliver(ctx context.Context, e *delivery) error {
	result, overdue := make(chan error), make(chan struct{})
	c.calls.Go(func() {
		defer func() { <-c.slots }()
		err := c.invoke(ctx, e)
		select {
		case result <- err:
		case <-overdue:
			if c.recordResult(e.Number, err) {
				c.commit(ctx, []uint64{e.Number})
			}
		}
	})
	c.stateMu.Lock()
	timeout := c.timeout
	c.stateMu.Unlock()
	var expired <-chan time.Time
	if timeout > 0 {
		expired = time.After(timeout)
	}
	select {
	case <-expired:
		close(overdue)
		c.log.Warn("events: callback exceeds its timeout", "topic", c.id.topic, "subscription", c.id.name, "event", e.Number, "timeout", timeout)
	case err := <-result:
		if c.recordResult(e.Number, err) {
			c.handled <- e.Number
		} else if resultOf(err).failsAllEvents() {
			return err
		}
	}
	return nil
}

func (c *pushConsumer) invoke(ctx context.Context, e *delivery) error {
	args, err := c.message(e)
	if err != nil {
		return err
	}
	c.stateMu.Lock()
	c.running[e.Number] = time.Now()
	c.stateMu.Unlock()
	err = c.call(ctx, c.proxy, c.method(), args...)
	c.stateMu.Lock()
	defer c.stateMu.Unlock()
	delete(c.running, e.Number)
	if !resultOf(err).failsAllEvents() {
		c.failure.record(nil)
	}
	return err
}

// recordResult handles the result of a call, and reports whether to acknowledge the event.
func (c *pushConsumer) recordResult(number uint64, err error) (handled bool) {
	switch {
	case err == nil:
		c.counters.callbacks.Add(1)
		c.receive(fsm.Range{First: number, Last: number})
		c.countAcknowledged(c.id, []fsm.Range{{First: number, Last: number}})
	case resultOf(err).failsAllEvents():
		c.requeue(number)
	case c.draining.Load(): // the stop may be the cause, and a crash would cost no attempt either
		c.requeue(number)
	default: // it raised an exception, could not decode the event, or the outcome is unknown
		c.log.Warn("events: callback failed", "topic", c.id.topic, "subscription", c.id.name, "event", number, "error", err)
		c.retry(number, err)
	}
	return err == nil
}

// noteUnreachable records a failure to reach the callback, and removes the callback if that has
// lasted too long. It reports whether it did.
func (c *pushConsumer) noteUnreachable(ctx context.Context, cause error) bool {
	c.stateMu.Lock()
	first := c.failure.err == nil
	c.failure.record(cause)
	since, l, spare := c.failure.since, c.consumer, c.removable
	c.stateMu.Unlock()
	isExcused := c.isExcused(cause, since)
	log := c.log.With("topic", c.id.topic, "subscription", c.id.name, "uri", l.uri, "error", cause)
	switch {
	case first:
		log.Warn("events: callback is unreachable")
	case isExcused: // It may be healthy, so it is not removed yet.
	case c.id.isOfBus() && time.Since(since) > callbackGracePeriod && !c.isBusy(cause):
		log.Warn("events: subscriber of the message bus is gone")
		_, err := c.cursors.run(ctx, removal(c.id))
		return err == nil
	case spare:
		log.Warn("events: removing an unreachable callback")
		return c.removeConsumer(ctx, l) == nil
	}
	return false
}

// isRefused reports whether an error means that the topic or the subscription was removed.
func isRefused(err error) bool {
	e, ok := errors.AsType[*python.Exception](err)
	return ok && e.Attributes[protocol.CodeAttribute] != nil
}

// eventMethod is the method of a callback that gets the events.
const eventMethod = "event"

// method returns the method of the callback that gets the events.
func (c *pushConsumer) method() string {
	if c.id.isOfBus() {
		return "incoming_message"
	}
	return eventMethod
}

// message returns the arguments of the call that delivers an event.
func (c *pushConsumer) message(e *delivery) (args []any, err error) {
	if len(e.Data) == 0 {
		return nil, protocol.ErrMalformed
	}
	if c.id.isOfBus() {
		message, err := busMessage(c.topic, &e.Event)
		return []any{c.id.topic, message}, err
	}
	event, err := callbackEvent(c.id.topic, e)
	return []any{event}, err
}

// callbackEvent returns an event as callbacks get it.
func callbackEvent(topic string, e *delivery) (map[string]any, error) {
	stored := storedEvent(topic, &e.Event)
	event, err := eventDict(&stored)
	if err != nil {
		return nil, err
	}
	event["number"] = e.Number
	if e.ID != "" {
		event["id"] = e.ID
	}
	if e.Key != "" {
		event["key"] = e.Key
	}
	if e.lost > 0 {
		event["lost"] = e.lost
	}
	return event, nil
}

// confirmLeadership renews the lease if necessary. It returns false if this node is not the leader
// or is stopping, or if ctx has ended.
func (c *pushConsumer) confirmLeadership(ctx context.Context) bool {
	for !c.leased() {
		start := time.Now()
		if _, err := c.cluster.LeaseView(ctx); err != nil {
			if !deadline.Sleep(ctx, callbackRetry) {
				return false
			}
			continue
		}
		if !c.cluster.IsLeader() {
			return false
		}
		c.lease(start)
	}
	return ctx.Err() == nil && !c.stopping.Load()
}

// ackLoop commits acknowledgements in batches, while the callback handles further events.
func (c *pushConsumer) ackLoop(ctx context.Context) {
	for number := range c.handled {
		numbers := []uint64{number}
		for len(c.handled) > 0 {
			numbers = append(numbers, <-c.handled)
		}
		c.commit(ctx, numbers)
	}
}

// commit acknowledges events, and retries until that is done or ctx ends.
func (c *pushConsumer) commit(ctx context.Context, numbers []uint64) {
	for {
		if t, _ := c.cluster.LocalView().Topic(c.id.topic); t.Created != c.topic {
			return // the offsets belong to a topic that was removed
		}
		err := c.acknowledge(ctx, c.id, 0, protocol.RangesOf(numbers))
		if err == nil || isRefused(err) {
			return
		}
		if !deadline.Sleep(ctx, callbackRetry) {
			// Try once more, so that the next leader does not redeliver them.
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalAckTimeout)
			defer cancel()
			_ = c.acknowledge(last, c.id, 0, protocol.RangesOf(numbers))
			return
		}
	}
}
