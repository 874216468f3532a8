package events

import (
	"context"
	"errors"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// createOnOldNode is [Client.CreateTopic] for nodes of 0.10, whose create_topic replaces all options of an
// existing topic. It looks first, so it can still replace those of a topic that is created at the same moment.
func (c *Client) createOnOldNode(ctx context.Context, topic string, o TopicOptions) error {
	put := func(o TopicOptions) error {
		return c.write(ctx, topic, "create_topic", nil, o.Keep.Seconds(), o.MaxBytes, o.MaxEvents, o.Settings)
	}
	var status struct {
		Keep                float64
		MaxBytes, MaxEvents int64
		Settings            string
	}
	err := c.call(ctx, c.readers, topic, "topic_status", &status) // TopicStatus would pin the client to the topic
	switch {
	case errors.Is(err, ErrUnknownTopic):
		return put(o)
	case errors.Is(err, python.PermissionError):
		// Creating needs no right to read. The options cannot be compared then, so an existing topic stays as it is.
		var isNew bool
		if err := c.write(ctx, topic, "ensure_topic", &isNew); err != nil || !isNew {
			return err
		}
		return put(o)
	case err != nil:
		return err
	}

	has := TopicOptions{time.Duration(status.Keep * 1e9), status.MaxBytes, status.MaxEvents, status.Settings}
	hasLimits := o != TopicOptions{Settings: o.Settings}
	isSameKeep := (o.Keep - has.Keep).Abs() < time.Microsecond // seconds as a float are rounded
	switch {
	case hasLimits && (!isSameKeep || o.MaxBytes != has.MaxBytes || o.MaxEvents != has.MaxEvents):
		return &refusedError{ErrOtherLimits, python.ValueError.New("topic %s exists with other limits, which \"events info\" shows. "+
			"To keep them, leave yours out. To replace them, upgrade the nodes, and then use \"events create --replace\", or ReplaceTopicOptions in Go", quoted(topic))}
	case !hasLimits && o.Settings == ObjectLog:
		return put(o) // limits would drop the state of the replicated object
	case o.Settings == "" || o.Settings == has.Settings:
		return nil
	}
	has.Settings = o.Settings
	return put(has)
}
