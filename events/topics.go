package events

import (
	"context"
	"errors"
	"fmt"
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

// ErrUnknownTopic means that a topic was not created, or is removed.
var ErrUnknownTopic = errors.New("events: unknown topic")

// ErrUnknownSubscription means that a topic has no durable subscription with that name. It may have
// been removed.
var ErrUnknownSubscription = errors.New("events: unknown subscription")

// ErrDiskFull means that a topic takes no events since the disk of a node is full. None is lost.
var ErrDiskFull = errors.New("events: disk full")

// ErrOtherCluster means that the nodes belong to another cluster than before, see
// [ClientOptions.SameCluster].
var ErrOtherCluster = errors.New("events: the nodes belong to another cluster than before, as after a restore")

// ConflictError refuses [Client.AppendAt], since the topic has another number of events by now.
type ConflictError struct {
	Topic string
	Last  uint64 // number of the last event
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("events: topic %s: its last event has the number %d", quoted(e.Topic), e.Last)
}

// CallOutcome is what [core.OutcomeOf] returns for the error.
func (e *ConflictError) CallOutcome() core.CallOutcome { return core.CallNotExecuted }

// TopicOptions say which events a durable topic keeps. When a limit is exceeded, the oldest go.
// Zero is no limit.
type TopicOptions struct {
	Keep      time.Duration // how long an event is kept; it may stay for a sixteenth longer
	MaxBytes  int64         // on the disk of each node; up to a sixteenth less may be kept
	MaxEvents int64
	Settings  string // what the program wants to find again, at most 64 KiB
}

// TopicStatus is what the cluster knows of a durable topic.
type TopicStatus struct {
	Topic string // in lower case
	TopicOptions
	First, Last   uint64 // numbers of the oldest event and of the newest; First is Last + 1 if there is none
	Bytes         int64  // on the disk of each node
	Subscriptions []SubscriptionStatus
	Cluster       string // id of the cluster; one that is restored from a backup has another
}

// SubscriptionStatus is what the cluster knows of a durable subscription.
type SubscriptionStatus struct {
	Name     string `pyro:"name"`
	Next     uint64 `pyro:"next"`     // the oldest event that was not acknowledged
	Pending  uint64 `pyro:"pending"`  // events that the topic has, and nobody acknowledged
	Callback string `pyro:"callback"` // URI of the callback that subscribed last; empty if subscribers ask for events
	Tries    int    `pyro:"tries"`    // of an event, after which it goes to Dead; zero means no end
	Dead     string `pyro:"dead"`     // topic

	Callbacks int     `pyro:"callbacks"` // number of callbacks that share the events
	Timeout   float64 `pyro:"timeout"`   // seconds that the node waits for a call of one; zero means no limit
}

// NewEvent is an event for a durable topic.
type NewEvent struct {
	// ID makes the topic take the event once. It remembers the latest 262,144 ids of all topics.
	// Events without one are taken each time.
	ID string
	// Key is what the event is about. A reader may want only the last event of each.
	Key string
	// Message is any value that [core.Proxy.Call] takes as an argument. A []byte goes as it is.
	Message any
}

// CreateTopic makes a topic durable: all events that are published to it from then on are kept, and
// acknowledged when a majority of the nodes has them on disk. It changes the options of a topic
// that is durable already.
func (c *Client) CreateTopic(ctx context.Context, topic string, o TopicOptions) error {
	return c.write(ctx, topic, "create_topic", nil, o.Keep.Seconds(), o.MaxBytes, o.MaxEvents, o.Settings)
}

// RemoveTopic removes a durable topic with its events and subscriptions, and reports whether there
// was one. What is published to it from then on reaches those who subscribe at that time.
func (c *Client) RemoveTopic(ctx context.Context, topic string) (removed bool, err error) {
	err = c.write(ctx, topic, "remove_topic", &removed)
	return removed, err
}

// Purge drops the events of a durable topic before a number, and returns how many those were. The
// offset of the next event drops all. For a higher one the error wraps [ErrOffsetOutOfRange].
func (c *Client) Purge(ctx context.Context, topic string, before uint64) (purged int, err error) {
	if err := c.checkOffset(ctx, topic, before, ""); err != nil {
		return 0, err
	}
	err = c.write(ctx, topic, "purge_topic", &purged, before)
	return purged, err
}

// Append adds events to a durable topic, all of them or none, and returns the number of the last
// one. It returns when a majority of the nodes has them on disk. It tries until that is sure, or
// ctx ends, and adds nothing twice.
//
// The error wraps [ErrUnknownTopic] or [ErrDiskFull] if that is why the topic did not take them.
func (c *Client) Append(ctx context.Context, topic string, events ...NewEvent) (last uint64, err error) {
	return c.AppendAt(ctx, topic, 0, events...)
}

// AppendAt is [Client.Append] for events of which the first is to have the number next. So several
// writers can make sure that each of them knows what was written before. If the next event of the
// topic would have another number, the error is a *[ConflictError]. Events whose IDs the topic has
// already count as added.
func (c *Client) AppendAt(ctx context.Context, topic string, next uint64, events ...NewEvent) (last uint64, err error) {
	encoded, err := appendNewEvents(nil, events)
	if err != nil {
		return 0, &core.LocalError{Err: fmt.Errorf("events: topic %s: %w", quoted(topic), err)}
	}
	err = c.write(ctx, topic, "append_events", &last, next, encoded)
	return last, err
}

// TopicStatus returns what the cluster knows of a durable topic: all that was acknowledged before.
func (c *Client) TopicStatus(ctx context.Context, topic string) (TopicStatus, error) {
	var s struct {
		Topic, Settings     string
		Keep                float64
		MaxBytes, MaxEvents int64
		First, Last         uint64
		Bytes               int64
		Subscriptions       []SubscriptionStatus
		Cluster             string
	}
	err := c.call(ctx, c.readers, topic, "topic_status", &s)
	if err == nil && c.opts.SameCluster && s.Cluster != "" {
		c.cluster.CompareAndSwap(nil, &s.Cluster)
		if *c.cluster.Load() != s.Cluster {
			err = ErrOtherCluster
		}
	}
	return TopicStatus{
		Topic: s.Topic, TopicOptions: TopicOptions{time.Duration(s.Keep * 1e9), s.MaxBytes, s.MaxEvents, s.Settings},
		First: s.First, Last: s.Last, Bytes: s.Bytes, Subscriptions: s.Subscriptions, Cluster: s.Cluster,
	}, err
}

// Read returns events of a durable topic, in their order, from the given number on. It waits until
// there is one, or ctx ends. If events are gone, because of a limit or [Client.Purge], it begins
// with the oldest one that is there. For a higher offset than that of the next event, the error
// wraps [ErrOffsetOutOfRange].
//
// Nothing is remembered of readers. To read on, ask for the number after that of the last event.
func (c *Client) Read(ctx context.Context, topic string, from uint64) ([]Event, error) {
	for {
		events, err := c.readOnce(ctx, topic, from, protocol.MaxReplyBytes, readWait)
		if err != nil || len(events) > 0 {
			return events, err
		}
	}
}

// ReadOne is [Client.Read] for one event, whatever there is behind it: the one with the given
// number, or the oldest if that is gone.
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

// readOnce is Read that a node answers with no events when it has waited for some, and otherwise
// with about maxBytes and at least one.
func (c *Client) readOnce(ctx context.Context, topic string, from uint64, maxBytes int, wait time.Duration) ([]Event, error) {
	cluster := "" // any
	if known := c.cluster.Load(); known != nil {
		cluster = *known
	}
	var encoded []byte
	if err := c.call(ctx, c.readers, topic, "read_events", &encoded, from, wait.Seconds(), cluster, maxBytes); err != nil {
		return nil, err
	}
	return parseEvents(topic, encoded)
}

// write makes a call that changes a topic. It happens once, however often it is sent.
func (c *Client) write(ctx context.Context, topic, method string, out any, args ...any) error {
	return c.session.Change(ctx, func(ctx context.Context) error { return c.call(ctx, c.writers, topic, method, out, args...) })
}

// call calls a method that is about a topic until a node answers, or ctx ends.
func (c *Client) call(ctx context.Context, nodes *failover.Proxy, topic, method string, out any, args ...any) error {
	if err := CheckTopic(topic); err != nil {
		return &core.LocalError{Err: fmt.Errorf("events: %w", err)}
	}
	ctx, cancel := c.withLifetime(ctx, 0)
	defer cancel()
	return clientError(topic, nodes.Call(ctx, method, out, append([]any{topic}, args...)...))
}

// clientError returns the error of a call about a topic as users know it.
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
	switch fsm.Code(code) {
	case fsm.UnknownTopic:
		return &refusedError{ErrUnknownTopic, e}
	case fsm.UnknownCursor:
		return &refusedError{ErrUnknownSubscription, e}
	case fsm.DiskFull:
		return &refusedError{ErrDiskFull, e}
	case fsm.ConditionFailed:
		last, _ := e.Attributes[protocol.NumberAttribute].(int64)
		return &ConflictError{topic, uint64(last)}
	}
	return err
}

// refusedError is what a node answered, and what callers can look for.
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

// parseEvents reads events as the log has them.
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

// storedEvent returns an event of the log, which has a message.
func storedEvent(topic string, e *fsm.Event) Event {
	return Event{Topic: topic, Time: time.Unix(0, e.Time), Number: e.Number, ID: e.ID, Key: e.Key, serializer: e.Data[0], payload: e.Data[1:]}
}
