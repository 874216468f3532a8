package events

import (
	"context"
	"errors"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events/internal/protocol"
)

// ErrOffsetOutOfRange means that an offset lies beyond the end of a durable topic. Nothing was
// changed.
var ErrOffsetOutOfRange = errors.New("events: offset out of range")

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
