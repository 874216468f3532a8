package broker_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// lossy is a cluster in which no node has the events any more.
type lossy struct{ *broker.Standalone }

func (lossy) ReadEvents(context.Context, string, uint64, int) ([]fsm.Event, error) {
	return nil, fmt.Errorf("segments: %w", fsm.ErrEventsLost)
}

func TestReplayOfLostEventFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, net := broker.New(broker.Options{}), newFakeNet(t)
		go b.Run(t.Context(), lossy{broker.NewStandalone(b.Changes)})
		<-b.Started()
		defer net.Serve("n1:9090", b.Servant()).Cut()
		c := net.client("n1:9090")
		defer c.Close()
		mustCreate(t, c, "t", events.TopicOptions{})
		appendMany(t, c, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := c.Latest(ctx, "t")
		if ctx.Err() != nil || err == nil || !strings.Contains(err.Error(), "event 1 is lost on all nodes") {
			t.Errorf("got %v, want the loss without waiting", err)
		}
	})
}
