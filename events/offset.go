package events

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// ErrOffsetOutOfRange means that an offset lies beyond the end of a durable topic or, for a
// [DroppedError], before its oldest event. Nothing was changed.
var ErrOffsetOutOfRange = errors.New("events: offset out of range")

// DroppedError means that retention or a purge has dropped events that [Client.Replay] was to
// yield. It wraps [ErrOffsetOutOfRange].
type DroppedError struct {
	Topic  string
	Offset uint64 // of the first event that is missing
	First  uint64 // of the oldest event that the topic has, or of the next one if it has none
}

func (e *DroppedError) Error() string {
	return fmt.Sprintf("events: topic %s: offset %d was dropped by retention or a purge: the topic now begins at offset %d", quoted(e.Topic), e.Offset, e.First)
}

func (e *DroppedError) Unwrap() error { return ErrOffsetOutOfRange }

// checkOffset rejects an offset beyond the end before a write is sent, because nodes of earlier
// releases would accept it. The offset is irrelevant if the named subscription exists. Without
// permission to read the topic, the check is left to the node.
func (c *Client) checkOffset(ctx context.Context, topic string, offset uint64, subscription string) error {
	if offset <= 1 {
		return nil
	}
	status, err := c.TopicStatus(ctx, topic)
	switch {
	case errors.Is(err, python.PermissionError):
		return nil
	case err != nil:
		return err
	case slices.ContainsFunc(status.Subscriptions, func(s SubscriptionStatus) bool { return s.Name == subscription }):
		return nil
	}
	return clientError(topic, protocol.CheckOffset(status.Topic, offset, status.Last))
}
