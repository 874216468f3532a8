package webui

import (
	"context"

	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/jobview"
)

// jobs is a console.Events that is also a [jobview.Source].
type jobs struct {
	*events
	broker *broker.Broker
}

// ConsumerGroup implements [jobview.Source].  It replaces each message by its whole text, since
// the broker has left out the large ones.
func (j *jobs) ConsumerGroup(ctx context.Context, q jobview.Query) (*jobview.Group, error) {
	g, err := j.broker.Jobs().ConsumerGroup(ctx, q)
	if err != nil {
		return nil, err
	}
	toText := func(c *jobview.Content) { c.Message = wholeTextOf(c.Message, j.value) }
	if g.Work != nil {
		for i := range g.Work.Running {
			toText(&g.Work.Running[i].Content)
		}
	}
	for i := range g.Waiting {
		toText(&g.Waiting[i].Content)
	}
	for i := range g.Letters {
		toText(&g.Letters[i].Content)
	}
	return g, nil
}

// Requeue implements [jobview.Source].
func (j *jobs) Requeue(ctx context.Context, topic, group, id string) (int, error) {
	c, err := j.client(ctx)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	requeued, err := c.Requeue(ctx, topic, group, id)
	return requeued.Jobs, err
}
