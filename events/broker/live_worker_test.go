package broker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// TestCallbackGracePeriod has a callback that cannot be reached for a while, after a time without
// events. Only one that is away for 30 s loses its subscription.
func TestCallbackGracePeriod(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name string
		away time.Duration
		ends bool
	}{
		{"for some seconds", 20 * time.Second, false},
		{"for long", 40 * time.Second, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := NewFakeCluster(t, "a")
				f, l := c.Net, &listener{uri: python.URI{Protocol: "PYRO", Object: ObjectID, Host: "listener", Port: 1}}
				a := c.Node("a")
				servant := &expose.Servant{Class: "Listener", Methods: []expose.Method{{Name: "event", Params: []expose.Param{{Name: "event"}},
					Func: func(ctx context.Context, args []any) (any, error) { return nil, l.event(ctx, args[0]) }}}}
				there := f.Serve("listener:1", servant)
				a.MustCall("subscribe", "t", l.proxy())
				a.MustCall("publish", "t", int64(1))
				l.await(t, int64(1))

				time.Sleep(time.Hour)
				there.Cut()
				a.MustCall("publish", "t", int64(2))
				time.Sleep(row.away)
				f.Serve("listener:1", servant)
				time.Sleep(5 * time.Second)
				a.MustCall("publish", "t", int64(3))
				time.Sleep(5 * time.Second)
				if ended := a.Broker.Stats().Callbacks == 0; ended != row.ends {
					t.Errorf("the subscription has ended: got %v, want %v", ended, row.ends)
				}
				if got := l.heard(); !row.ends && len(got) != 3 {
					t.Errorf("it heard %v, want all three events", got)
				}
			})
		})
	}
}
