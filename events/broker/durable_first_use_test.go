package broker

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// overtakenNode lets another program create the topic t just before each command.
type overtakenNode struct{ *FakeNode }

func (n overtakenNode) Apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	n.c.Apply(fsm.Command{Kind: fsm.KindPutTopic, Name: "t", Limits: fsm.Limits{Events: 777}})
	return n.FakeNode.Apply(ctx, c)
}

func TestFirstUseChangesNoTopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := NewFakeCluster(t, "a")
		b := New(Options{})
		go b.Run(t.Context(), overtakenNode{c.Node("a")})
		<-b.started
		for _, row := range []struct {
			topic string
			isNew bool
			limit uint64
		}{{"t", false, 777}, {"u", true, 0}, {"u", false, 0}} {
			isNew, err := b.durable.callEnsure(t.Context(), []any{row.topic})
			topic, exists := c.State.View().Topic(row.topic)
			if err != nil || isNew != row.isNew || !exists || topic.Limits.Events != row.limit {
				t.Errorf("got %v, %v and %+v, want %+v", isNew, err, topic.Limits, row)
			}
		}
	})
}
