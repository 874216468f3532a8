package events

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events/broker"
	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// startBroker runs a broker that has the durable topic t, and returns a client of it. Package
// broker has the other tests of both ends together.
func startBroker(t *testing.T) (*Client, *broker.Standalone) {
	t.Helper()
	b := broker.New(broker.Options{})
	s := broker.NewStandalone(b.Changes)
	var running sync.WaitGroup
	running.Go(func() { b.Run(t.Context(), s) })
	t.Cleanup(running.Wait)
	for !b.Running() {
		time.Sleep(time.Millisecond)
	}
	f := newFakeNet(t)
	f.Serve("n1:9090", b.Servant())
	c := f.client("n1:9090")
	if err := c.CreateTopic(t.Context(), "t", TopicOptions{}); err != nil {
		t.Fatal(err)
	}
	return c, s
}

func mustAppend(t *testing.T, c *Client, events ...NewEvent) {
	t.Helper()
	if _, err := c.Append(t.Context(), "t", events...); err != nil {
		t.Fatal(err)
	}
}

// ReadOne asks for one byte, so that the node sends a single event.
func TestReadOneByte(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startBroker(t)
		mustAppend(t, c, NewEvent{Message: 1}, NewEvent{Message: 2})
		if events, err := c.readOnce(t.Context(), "t", 1, 1, 0); err != nil || len(events) != 1 {
			t.Errorf("got %d events, %v, want one", len(events), err)
		}
	})
}

// TestSubscriptionsShareConnections: a client with many durable subscriptions needs few
// connections, and none after the last one has ended.
func TestSubscriptionsShareConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startBroker(t)
		var all []*DurableSubscription
		for i := range maxSharing + 1 {
			s, err := c.SubscribeDurable(t.Context(), "t", fmt.Sprint(i), DurableOptions{})
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, s)
		}
		if n := len(c.shared.all); n != 2 {
			t.Errorf("%d subscriptions have %d connections, want 2", len(all), n)
		}
		mustAppend(t, c, NewEvent{Message: 1})
		for _, s := range all {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			if e, err := s.Next(ctx); err != nil || e.Number != 1 {
				t.Fatalf("got event %d, %v, want event 1", e.Number, err)
			}
			cancel()
			s.Close()
		}
		if n := len(c.shared.all); n != 0 {
			t.Errorf("%d connections are left, want none", n)
		}
	})
}

// TestOtherCluster has a client of one cluster meet another one, as after a restore.
func TestOtherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var met []*Client
		for _, id := range []string{"c-1", "c-2"} {
			c, s := startBroker(t)
			if _, err := s.Apply(t.Context(), fsm.Command{Kind: fsm.KindInit, ClusterID: id}); err != nil {
				t.Fatal(err)
			}
			mustAppend(t, c, NewEvent{Message: id})
			c.opts.SameCluster = true
			met = append(met, c)
		}
		check := func(c *Client, want error) {
			t.Helper()
			if _, err := c.TopicStatus(t.Context(), "t"); err != want {
				t.Errorf("status: got %v, want %v", err, want)
			}
			if events, err := c.Read(t.Context(), "t", 1); err != want || want == nil && len(events) != 1 {
				t.Errorf("read: got %v, %v, want %v", events, err, want)
			}
		}
		check(met[0], nil)
		met[1].cluster.Store(met[0].cluster.Load())
		check(met[1], ErrOtherCluster)
	})
}
