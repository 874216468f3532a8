package events

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// Replay yields, in order, the events that a durable topic has at the time of the call, starting at
// the offset from. The cluster keeps no state about the reader. An error ends the sequence. It
// wraps [ErrOffsetOutOfRange] if from is beyond the offset of the next event.
//
// Offset 1 means the oldest retained event. Apart from that, Replay skips nothing: the error is a
// [*DroppedError] if the event at from has been dropped, or if retention overtakes the reader.
func (c *Client) Replay(ctx context.Context, topic string, from uint64) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		status, err := c.TopicStatus(ctx, topic)
		if err == nil {
			err = clientError(topic, protocol.CheckOffset(status.Topic, from, status.Last))
		}
		for err == nil && from <= status.Last {
			var events []Event
			events, err = c.readWithoutGap(ctx, topic, from)
			if err == nil && len(events) == 0 {
				return // the topic is empty
			}
			for _, e := range events {
				if e.Number > status.Last || !yield(e, nil) {
					return
				}
				from = e.Number + 1
			}
		}
		if err != nil {
			yield(Event{}, err)
		}
	}
}

// readWithoutGap returns the next events from an offset that the topic has reached. It fails if that
// offset is above 1 and has been dropped.
func (c *Client) readWithoutGap(ctx context.Context, topic string, from uint64) ([]Event, error) {
	events, err := c.readOnce(ctx, topic, from, protocol.MaxReplyBytes, 0)
	switch {
	case err != nil || from <= 1:
		return events, err
	case len(events) == 0:
		status, err := c.TopicStatus(ctx, topic)
		return nil, cmp.Or[error](err, &DroppedError{Topic: topic, Offset: from, First: status.First})
	case events[0].Number > from:
		return nil, &DroppedError{Topic: topic, Offset: from, First: events[0].Number}
	}
	return events, nil
}

// Latest returns the last event of each key in a durable topic, ordered by offset: what log
// compaction would leave. It reads the whole topic, and holds the result in memory. Events that
// retention drops before it has reached them do not count.
func (c *Client) Latest(ctx context.Context, topic string) ([]Event, error) {
	status, err := c.TopicStatus(ctx, topic)
	if err != nil {
		return nil, err
	}
	latest := map[string]Event{}
	for next := uint64(1); next <= status.Last; {
		events, err := c.readOnce(ctx, topic, next, protocol.MaxReplyBytes, 0)
		if err != nil {
			return nil, err
		}
		if len(events) == 0 || events[0].Number > next {
			clear(latest) // the events that were read are dropped too, and the gap may have had newer ones
		}
		if len(events) == 0 {
			break
		}
		for _, e := range events {
			if e.Key != "" {
				e.payload = slices.Clone(e.payload) // do not pin the whole reply
				latest[e.Key] = e
			}
			next = e.Number + 1
		}
	}
	return slices.SortedFunc(maps.Values(latest), func(a, b Event) int { return cmp.Compare(a.Number, b.Number) }), nil
}

// NumberAt returns the offset of the first event of a durable topic whose time, by the leader's
// clock, is at or after at. If there is none, it returns the offset of the next event.
func (c *Client) NumberAt(ctx context.Context, topic string, at time.Time) (number uint64, err error) {
	err = c.call(ctx, c.readers, topic, "event_at", &number, at.UnixNano())
	return number, err
}
