package events

import (
	"context"
	"errors"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// ErrOffsetOutOfRange means that an offset lies beyond the end of a durable topic. Nothing was
// changed.
var ErrOffsetOutOfRange = errors.New("events: offset out of range")

// checkOffset refuses a higher offset than that of a topic's next event.
func checkOffset(topic string, offset, last uint64) error {
	if offset <= last+1 {
		return nil
	}
	return beyondEnd(topic, offset, last)
}

func beyondEnd(topic string, offset, last uint64) error {
	e := python.ValueError.New("topic %s: offset %d is beyond the end: the next event will have %d", quoted(topic), offset, last+1)
	e.Attributes = map[string]any{codeAttribute: int64(outOfRange), numberAttribute: int64(last)}
	return e
}

// checkBounds refuses an offset after the last event of a topic, except that of the next event if
// orNext is set. It refuses only after a linearizable read, since this node may lag.
func (d *durable) checkBounds(ctx context.Context, topic string, offset uint64, orNext bool) error {
	if !d.isRunning() {
		return errNotRunning()
	}
	check := func(v *fsm.View) error {
		t, ok := v.Topic(topic)
		switch {
		case !ok:
			return refusal(topic, fsm.Result{Code: fsm.UnknownTopic})
		case offset <= t.Last || orNext && offset == t.Last+1:
			return nil
		}
		return beyondEnd(topic, offset, t.Last)
	}
	if check(d.cluster.LocalView()) == nil {
		return nil
	}
	view, err := d.cluster.View(ctx)
	if err != nil {
		return unavailable(err)
	}
	return check(view)
}

// checkOffset refuses an offset beyond the end before a change is sent, since nodes of earlier
// releases would make it. The offset does not matter if the named subscription exists. Without the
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
	return meaningOf(topic, checkOffset(status.Topic, offset, status.Last))
}
