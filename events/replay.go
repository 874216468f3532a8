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
func (c *Client) Replay(ctx context.Context, topic string, from uint64) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		status, err := c.TopicStatus(ctx, topic)
		if err == nil {
			err = clientError(topic, protocol.CheckOffset(status.Topic, from, status.Last))
		}
		for err == nil && from <= status.Last {
			var events []Event
			events, err = c.readOnce(ctx, topic, from, protocol.MaxReplyBytes, 0)
			if err == nil && len(events) == 0 {
				return // purged meanwhile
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

// Latest returns the last event of each key in a durable topic, ordered by offset: what log
// compaction would leave. It reads the whole topic, and holds the result in memory.
func (c *Client) Latest(ctx context.Context, topic string) ([]Event, error) {
	latest := map[string]Event{}
	for e, err := range c.Replay(ctx, topic, 1) {
		if err != nil {
			return nil, err
		}
		if e.Key != "" {
			e.payload = slices.Clone(e.payload) // do not pin the whole reply
			latest[e.Key] = e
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
