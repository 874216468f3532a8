package replica

import (
	"context"
	"errors"
	"log/slog"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
)

// eventLog is an ordered log that is stored on a quorum of the nodes.
type eventLog interface {
	// append adds an event of at most maxEventBytes.  It retries until the event is committed or
	// refused, or ctx ends.  If next is not 0 and the event would get another number, the error is
	// errConflict.
	append(ctx context.Context, next uint64, data []byte) error
	// read returns events in order, starting at from, and waits until there is one.  If from was
	// purged, they start later.
	read(ctx context.Context, from uint64) ([]event, error)
	// bounds returns the numbers of the oldest and the newest event, by a linearizable read.  If
	// the log is empty, first is last + 1.
	bounds(ctx context.Context) (first, last uint64, err error)
	// size returns how many bytes the log takes.
	size(ctx context.Context) (int, error)
	// purge drops the events before a number.
	purge(ctx context.Context, before uint64) error
}

type event struct {
	number uint64 // offset in the log, counted from 1 without gaps
	time   int64  // nanoseconds since 1970
	data   []byte // nil if no replica wrote the event; replicas ignore such events
}

// scan calls more for each event, starting at from, until more returns false.  At the end of the log
// it waits for new events.
func scan(ctx context.Context, log eventLog, from uint64, more func(event) bool) error {
	for {
		events, err := log.read(ctx, from)
		if err != nil {
			return err
		}
		for _, e := range events {
			from = e.number + 1
			if !more(e) {
				return nil
			}
		}
	}
}

// appendError presents a failed append to callers as a ConnectionClosedError.  Otherwise a node's
// own exception, such as the ValueError for a full disk, would look as if the method had raised it.
type appendError struct{ error }

func (e appendError) Unwrap() []error {
	return []error{python.ConnectionClosedError.New("the call cannot be replicated: %v", e.error), e.error}
}

// errConflict means that a conditional append has lost the race against another replica.
var errConflict = errors.New("replica: another replica has appended an event")

// maxEventBytes bounds an event of the log.
const maxEventBytes = events.MaxDurableBytes - 16

// eventKey is the key of the events that replicas write.
const eventKey = topicrules.ReplicaEventKey

// topicLog is an eventLog in a durable topic.
type topicLog struct {
	client *events.Client
	topic  string
}

// logOptions returns the options for the client of a replica's logs.  They pin the client to its
// cluster and topics.  Offsets mean nothing in another cluster, or in the topics of a later object
// with the same name, and this replica's state would be mistaken for the state of that object.
func logOptions(proxy core.ProxyOptions, logger *slog.Logger) events.ClientOptions {
	return events.ClientOptions{Proxy: proxy, FromLeader: true, SameCluster: true, SameTopics: true, SilenceTimeout: keepaliveTimeout, Logger: logger}
}

// openTopic returns the log in a topic, and creates the topic if necessary.
func openTopic(ctx context.Context, client *events.Client, topic string) (topicLog, error) {
	err := client.CreateTopic(ctx, topic, events.TopicOptions{Settings: events.ObjectLog}) // unlimited retention: the state exists nowhere else
	if err == nil {
		_, err = client.TopicStatus(ctx, topic) // pins the client to this cluster and topic
	}
	return topicLog{client, topic}, err
}

func (l topicLog) append(ctx context.Context, next uint64, data []byte) error {
	_, err := l.client.AppendAt(ctx, l.topic, next, events.NewEvent{Key: eventKey, Message: data})
	if _, ok := errors.AsType[*events.ConflictError](err); ok {
		return errConflict
	}
	return err
}

func (l topicLog) read(ctx context.Context, from uint64) ([]event, error) {
	found, err := l.client.Read(ctx, l.topic, from)
	if err != nil {
		return nil, err
	}
	read := make([]event, len(found))
	for i := range found {
		read[i] = event{number: found[i].Number, time: found[i].Time.UnixNano()}
		if found[i].Key != eventKey {
			continue
		}
		if err := found[i].Decode(&read[i].data); err != nil {
			return nil, err
		}
	}
	return read, nil
}

func (l topicLog) bounds(ctx context.Context) (first, last uint64, err error) {
	s, err := l.client.TopicStatus(ctx, l.topic)
	if err == events.ErrOtherCluster || errors.Is(err, events.ErrUnknownTopic) {
		err = errStopping // read reports the cause
	}
	return s.First, s.Last, err
}

func (l topicLog) size(ctx context.Context) (int, error) {
	s, err := l.client.TopicStatus(ctx, l.topic)
	return int(s.Bytes), err
}

func (l topicLog) purge(ctx context.Context, before uint64) error {
	_, err := l.client.Purge(ctx, l.topic, before)
	return err
}
