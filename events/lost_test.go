package events

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// lossy is a cluster in which no node has the events any more.
type lossy struct{ *Standalone }

func (lossy) ReadEvents(context.Context, string, uint64, int) ([]fsm.Event, error) {
	return nil, fmt.Errorf("segments: %w", fsm.ErrEventsLost)
}

func TestReplayOfLostEventFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, net := NewBroker(BrokerOptions{}), newFakeNet(t)
		go b.Run(t.Context(), lossy{NewStandalone(b.Changes)})
		<-b.started
		defer net.serveObject("n1:9090", b.Servant()).cut()
		c := net.client("n1:9090")
		defer c.Close()
		mustCreate(t, c, "t", TopicOptions{})
		appendMany(t, c, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := c.Latest(ctx, "t")
		if ctx.Err() != nil || err == nil || !strings.Contains(err.Error(), "event 1 is lost on all nodes") {
			t.Errorf("got %v, want the loss without waiting", err)
		}
	})
}
