package events

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// The limits of durable topics.
const (
	// MaxDurableBytes bounds the encoded message of an event: 1 MiB, and 1 KiB for the serializer.
	MaxDurableBytes = protocol.MaxDurableBytes
	// MaxAppendBytes bounds the events of one [Client.Append], with 40 bytes of overhead for each. It
	// is 32 KiB more than MaxDurableBytes.
	MaxAppendBytes = protocol.MaxAppendBytes
)

// ObjectLog as the Settings of a topic marks it as an internal log, such as that of a replicated
// object. Only [Client.Read] and durable subscriptions get its events; [Client.Subscribe] does not.
const ObjectLog = protocol.ObjectLog

// ErrUnknownTopic means that a durable topic was never created, or has been removed.
var ErrUnknownTopic = errors.New("events: unknown topic")

// ErrOtherLimits means that [Client.CreateTopic] has found the topic with other limits, and left them.
var ErrOtherLimits = errors.New("events: the topic exists with other limits")

// ErrUnknownSubscription means that a topic has no durable subscription with that name. It may have
// been removed.
var ErrUnknownSubscription = errors.New("events: unknown subscription")

// ErrDiskFull means that a topic rejects new events because too few nodes have room for them. Stored
// events are not lost.
var ErrDiskFull = errors.New("events: disk full")

// ErrOverloaded means that events arrive faster than the cluster commits them, and that the nodes
// refused a call until its time was over. [core.OutcomeOf] says whether an earlier attempt may have
// published the events.
var ErrOverloaded = errors.New("events: the cluster is overloaded")

// ErrOtherCluster means that the cluster id has changed, as after a restore. See
// [ClientOptions.SameCluster].
var ErrOtherCluster = errors.New("events: the nodes belong to another cluster than before, as after a restore")

// ConflictError is the error of [Client.AppendAt] when the next offset of the topic is not the
// expected one.
type ConflictError struct {
	Topic string
	Last  uint64 // offset of the topic's last event
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("events: topic %s: its last event has the number %d", quoted(e.Topic), e.Last)
}

// CallOutcome is what [core.OutcomeOf] returns for the error.
func (e *ConflictError) CallOutcome() core.CallOutcome { return core.CallNotExecuted }

// TopicOptions are the retention limits of a durable topic. When one is exceeded, the oldest events
// are dropped. Zero means no limit.
type TopicOptions struct {
	Keep      time.Duration // retention time; an event may stay a sixteenth longer
	MaxBytes  int64         // size limit on each node's disk; up to a sixteenth less may be kept
	MaxEvents int64
	Settings  string // free-form metadata that TopicStatus returns, at most 64 KiB
}

// TopicStatus is the state of a durable topic.
type TopicStatus struct {
	Topic string // the topic's name, in lower case
	TopicOptions
	First, Last   uint64 // offsets of the oldest and the newest event; First is Last + 1 if there is none
	Bytes         int64  // size on each node's disk
	Subscriptions []SubscriptionStatus
	Cluster       string // cluster id; a restore from a backup changes it
}

// SubscriptionStatus is the state of a durable subscription.
type SubscriptionStatus struct {
	Name     string `pyro:"name"`
	Next     uint64 `pyro:"next"`     // offset of the oldest unacknowledged event
	Pending  uint64 `pyro:"pending"`  // lag: the number of retained events that are due and unacknowledged
	Callback string `pyro:"callback"` // URI of the callback that subscribed last; empty if subscribers poll
	Tries    int    `pyro:"tries"`    // maximum delivery attempts; zero means no limit
	Dead     string `pyro:"dead"`     // dead-letter topic

	Callbacks int     `pyro:"callbacks"` // number of callbacks that share the events
	Timeout   float64 `pyro:"timeout"`   // seconds that the node waits for a callback to return; zero means no limit

	Waiting     uint64 `pyro:"waiting"`      // events that are delayed, or wait for a retry
	DeadLetters uint64 `pyro:"dead_letters"` // its letters that were neither requeued nor purged
}

// NewEvent is an event to append to a durable topic.
type NewEvent struct {
	// ID is an optional idempotency key: a topic ignores an event whose ID it has already seen. The
	// cluster remembers the latest 262,144 IDs of all topics, and about 130,000 older ones, which the topics
	// share equally.
	ID string
	// Key optionally names what the event is about. [Client.Latest] returns the last event of each
	// key.
	Key string
	// Message is any value that [core.Proxy.Call] takes as an argument. A []byte is sent unchanged.
	Message any
	// Delay is the time from the commit until consumer groups get the event. Other readers get it at
	// once. It must not exceed the topic's Keep.
	Delay time.Duration
}

// CreateTopic makes a topic durable. From then on its events are stored, and acknowledged once a
// quorum has them on disk.
//
// It never changes the limits of an existing topic. It succeeds if o has no limits or the same ones, and
// otherwise the error wraps [ErrOtherLimits]. Settings that are not empty replace those of the topic.
func (c *Client) CreateTopic(ctx context.Context, topic string, o TopicOptions) error {
	const replaces = false // a node that would replace the options anyway does not know this argument
	err := c.write(ctx, topic, "create_topic", nil, o.Keep.Seconds(), o.MaxBytes, o.MaxEvents, o.Settings, replaces)
	if errors.Is(err, python.TypeError) {
		return c.createOnOldNode(ctx, topic, o)
	}
	return err
}

// ReplaceTopicOptions is like [Client.CreateTopic], but replaces all options of an existing topic. A limit
// that o lacks is removed, and a lower one drops events at once, whether or not they were handled.
func (c *Client) ReplaceTopicOptions(ctx context.Context, topic string, o TopicOptions) error {
	return c.write(ctx, topic, "create_topic", nil, o.Keep.Seconds(), o.MaxBytes, o.MaxEvents, o.Settings, true)
}

// RemoveTopic removes a durable topic with its events and subscriptions, and reports whether it
// existed. Events published afterwards reach only live subscribers. It refuses a topic of a replicated
// Go object while replicas run, and snapshots that the object needs until its log is removed.
func (c *Client) RemoveTopic(ctx context.Context, topic string) (removed bool, err error) {
	err = c.write(ctx, topic, "remove_topic", &removed)
	return removed, err
}

// Purge drops the events of a durable topic whose offsets are below before, and returns their
// count. The offset of the next event drops all. For a higher one the error wraps
// [ErrOffsetOutOfRange]. It refuses to drop what a replicated Go object needs to start.
func (c *Client) Purge(ctx context.Context, topic string, before uint64) (purged int, err error) {
	if err := c.checkOffset(ctx, topic, before, ""); err != nil {
		return 0, err
	}
	err = c.write(ctx, topic, "purge_topic", &purged, before)
	return purged, err
}

// Append atomically adds up to 1,000 events to a durable topic, and returns the offset of the last
// one. It retries until they are committed or ctx ends, and never writes them twice.
//
// The error wraps [ErrUnknownTopic] or [ErrDiskFull] if the topic rejected the events, and
// [ErrOverloaded] if ctx ended while the nodes refused them.
func (c *Client) Append(ctx context.Context, topic string, events ...NewEvent) (last uint64, err error) {
	return c.AppendAt(ctx, topic, 0, events...)
}

// AppendAt is [Client.Append] with optimistic concurrency control: unless next is zero, the first
// event must get that offset, or else the error is a *[ConflictError]. A writer thus knows that it
// has seen all earlier events. Events whose IDs the topic already has count as added.
func (c *Client) AppendAt(ctx context.Context, topic string, next uint64, events ...NewEvent) (last uint64, err error) {
	encoded, err := appendNewEvents(nil, events)
	if err != nil {
		return 0, &core.LocalError{Err: fmt.Errorf("events: topic %s: %w", quoted(topic), err)}
	}
	nodes := c.writers
	if len(encoded)+len(events)*protocol.EventOverhead > protocol.BulkBytes {
		nodes = c.bulk
	}
	if slices.ContainsFunc(events, func(e NewEvent) bool { return e.Delay != 0 }) {
		last, err = c.appendDelayed(ctx, nodes, topic, next, encoded, events)
		return last, withRemedies(err)
	}
	created := c.createdOf(topic)
	err = c.session.Change(ctx, func(ctx context.Context) error {
		return c.call(ctx, nodes, topic, "append_events", &last, next, encoded, created)
	})
	if created != 0 {
		return last, err // with SameTopics, a new topic is no remedy
	}
	return last, withRemedies(err)
}

// withRemedies adds what the sender can do to the error of an append to a topic that is not durable.
func withRemedies(err error) error {
	if !errors.Is(err, ErrUnknownTopic) {
		return err
	}
	return fmt.Errorf("%w: create it with CreateTopic, or use Publish to reach only the present subscribers", err)
}

// appendDelayed appends events with delays.
func (c *Client) appendDelayed(ctx context.Context, nodes *failover.Proxy, topic string, next uint64, encoded []byte, events []NewEvent) (last uint64, err error) {
	delays := make([]time.Duration, len(events))
	for i := range events {
		delays[i] = events[i].Delay
		if delays[i] < 0 || delays[i] > protocol.MaxDelay {
			return 0, &core.LocalError{Err: fmt.Errorf("events: topic %s: Delay is %v: want 0 to %v", quoted(topic), delays[i], protocol.MaxDelay)}
		}
	}
	var reply [2]uint64 // the last offset, and how many events were new
	err = c.session.Change(ctx, func(ctx context.Context) error {
		return c.call(ctx, nodes, topic, "store_events", &reply, next, encoded, protocol.AppendDelays(nil, delays))
	})
	return reply[0], err
}

// TopicStatus returns the state of a durable topic. The read is linearizable: it reflects every
// write that was acknowledged before the call.
func (c *Client) TopicStatus(ctx context.Context, topic string) (TopicStatus, error) {
	var s struct {
		Topic, Settings     string
		Keep                float64
		MaxBytes, MaxEvents int64
		First, Last         uint64
		Bytes               int64
		Subscriptions       []SubscriptionStatus
		Cluster             string
		Created             uint64
	}
	err := c.call(ctx, c.readers, topic, "topic_status", &s)
	if err == nil && c.opts.SameCluster && s.Cluster != "" {
		c.cluster.CompareAndSwap(nil, &s.Cluster)
		if *c.cluster.Load() != s.Cluster {
			err = ErrOtherCluster
		}
	}
	if err == nil && c.opts.SameTopics && s.Created != 0 {
		expected, _ := c.created.LoadOrStore(topic, s.Created)
		if expected != s.Created {
			err = &refusedError{ErrUnknownTopic, python.ValueError.New("topic %s was removed, and created anew since", quoted(topic))}
		}
	}
	return TopicStatus{
		Topic: s.Topic, TopicOptions: TopicOptions{time.Duration(s.Keep * 1e9), s.MaxBytes, s.MaxEvents, s.Settings},
		First: s.First, Last: s.Last, Bytes: s.Bytes, Subscriptions: s.Subscriptions, Cluster: s.Cluster,
	}, err
}

// Read returns the next events of a durable topic, in order, starting at the offset from. It waits
// until there is at least one, or ctx ends. If retention or [Client.Purge] has dropped that offset,
// it starts at the oldest retained event. The error wraps [ErrOffsetOutOfRange] if from is beyond
// the offset of the next event.
//
// Read works without a quorum. The cluster keeps no state about readers. To continue,
// pass the offset after the last event.
func (c *Client) Read(ctx context.Context, topic string, from uint64) ([]Event, error) {
	for {
		events, err := c.readOnce(ctx, topic, from, protocol.MaxReplyBytes, readWait)
		if err != nil || len(events) > 0 {
			return events, err
		}
	}
}

// ReadOne is like [Client.Read], but fetches a single event: the one at the offset number, or the
// oldest if that has been dropped.
func (c *Client) ReadOne(ctx context.Context, topic string, number uint64) (Event, error) {
	for {
		events, err := c.readOnce(ctx, topic, number, 1, readWait)
		if err != nil {
			return Event{}, err
		}
		if len(events) > 0 {
			return events[0], nil
		}
	}
}

// readOnce makes one long poll. It returns about maxBytes of events, at least one, or none after
// wait.
func (c *Client) readOnce(ctx context.Context, topic string, from uint64, maxBytes int, wait time.Duration) ([]Event, error) {
	cluster := "" // any
	if known := c.cluster.Load(); known != nil {
		cluster = *known
	}
	var encoded []byte
	args := []any{from, wait.Seconds(), cluster, maxBytes, true, c.createdOf(topic)}
	if err := c.call(ctx, c.readers, topic, "read_events", &encoded, args...); err != nil {
		return nil, err
	}
	return parseEvents(topic, encoded)
}

// createdOf returns the creation mark to which a topic is pinned, or 0.  Calls pass it even then, because a
// node copies large values only for a call that omits an argument.
func (c *Client) createdOf(topic string) uint64 {
	created, _ := c.created.Load(topic)
	mark, _ := created.(uint64)
	return mark
}

// write makes a call that changes a topic. It carries an idempotency key, so retries are safe.
func (c *Client) write(ctx context.Context, topic, method string, out any, args ...any) error {
	return c.session.Change(ctx, func(ctx context.Context) error { return c.call(ctx, c.writers, topic, method, out, args...) })
}

// call calls a method whose first argument is a topic, until a node replies or ctx ends.
func (c *Client) call(ctx context.Context, nodes *failover.Proxy, topic, method string, out any, args ...any) error {
	if err := CheckTopic(topic); err != nil {
		return &core.LocalError{Err: fmt.Errorf("events: %w", err)}
	}
	ctx, cancel := c.withLifetime(ctx, 0)
	defer cancel()
	return clientError(topic, nodes.Call(ctx, method, out, append([]any{topic}, args...)...))
}

// clientError translates the exception of a node into the errors that this package documents.
func clientError(topic string, err error) error {
	e, ok := errors.AsType[*python.Exception](err)
	if !ok {
		return err
	}
	if e.Is(python.PermissionError) {
		return &refusedError{python.PermissionError, e}
	}
	code, _ := e.Attributes[protocol.CodeAttribute].(int64)
	if code == protocol.CodeOtherCluster {
		return ErrOtherCluster
	}
	if code == protocol.CodeOutOfRange {
		return &refusedError{ErrOffsetOutOfRange, e}
	}
	if code == protocol.CodeOtherLimits {
		return &refusedError{ErrOtherLimits, e}
	}
	switch fsm.Code(code) {
	case fsm.UnknownTopic:
		return &refusedError{ErrUnknownTopic, e}
	case fsm.UnknownCursor:
		return &refusedError{ErrUnknownSubscription, e}
	case fsm.DiskFull:
		return &refusedError{ErrDiskFull, e}
	case fsm.FormatNeeded:
		return &refusedError{errors.ErrUnsupported, e}
	case fsm.OtherCursor:
		return &refusedError{ErrNotHeld, e}
	case fsm.DelayTooLong, fsm.TooManyWaiting:
		return &refusedError{python.ValueError, e}
	case fsm.ConditionFailed:
		last, _ := e.Attributes[protocol.NumberAttribute].(int64)
		return &ConflictError{topic, uint64(last)}
	}
	return markOverloaded(err)
}

// markOverloaded adds [ErrOverloaded] to the error of a call that a node refused for that reason.
// The outcome stays that of err.
func markOverloaded(err error) error {
	if e, ok := errors.AsType[*python.Exception](err); ok && e.Attributes[protocol.CodeAttribute] == int64(protocol.CodeOverloaded) {
		return fmt.Errorf("%w: %w", ErrOverloaded, err)
	}
	return err
}

// refusedError is the exception of a node, together with the sentinel that callers test for.
type refusedError struct {
	is error
	*python.Exception
}

func (e *refusedError) Error() string   { return "events: " + e.Exception.Text() }
func (e *refusedError) Unwrap() []error { return []error{e.is, e.Exception} }

// CallOutcome is what [core.OutcomeOf] returns for the error.
func (e *refusedError) CallOutcome() core.CallOutcome { return core.CallNotExecuted }

// appendNewEvents encodes the events of one Append.
func appendNewEvents(b []byte, events []NewEvent) ([]byte, error) {
	if len(events) == 0 || len(events) > protocol.MaxPublishEvents {
		return nil, fmt.Errorf("%d events: want 1 to %d", len(events), protocol.MaxPublishEvents)
	}
	s, _ := python.SerializerByName(protocol.DefaultSerializer)
	for i := range events {
		var err error
		if b, err = protocol.AppendNewEvent(b, events[i].ID, events[i].Key, s, events[i].Message); err != nil {
			return nil, err
		}
	}
	return b, protocol.CheckAppend(events, len(b))
}

// parseEvents decodes events in the format of the log.
func parseEvents(topic string, b []byte) (events []Event, err error) {
	for len(b) > 0 {
		e, n, err := fsm.ParseEvent(b)
		if err == nil && (n == 0 || len(e.Data) == 0) {
			err = protocol.ErrMalformed
		}
		if err != nil {
			return nil, fmt.Errorf("events: topic %s: %w", quoted(topic), err)
		}
		events = append(events, storedEvent(topic, &e))
		b = b[n:]
	}
	return events, nil
}

// storedEvent converts an event of the log. Its Data must not be empty.
func storedEvent(topic string, e *fsm.Event) Event {
	event := Event{Topic: topic, Time: time.Unix(0, e.Time), Number: e.Number, ID: e.ID, Key: e.Key, serializer: e.Data[0], payload: e.Data[1:]}
	if e.Letter != nil {
		event.Letter = &DeadLetter{ID: e.Letter.ID, Attempts: e.Letter.Attempts, Error: e.Letter.Error}
	}
	return event
}
