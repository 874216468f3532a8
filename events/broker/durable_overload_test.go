package broker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/events/broker"
)

// largeEvent is large enough for the queue that [broker.Broker.Overload] fills.
var largeEvent = events.NewEvent{Message: make([]byte, 20_000)}

// withTopic runs a test on one node that has the durable topic "t".
func withTopic(t *testing.T, test func(t *testing.T, c *broker.FakeCluster, client *events.Client, address string)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := broker.NewFakeCluster(t, "a")
		address, _ := c.Node("a").Serve()
		client := newTestClient(t, c.Net, address)
		mustCreate(t, client, "t", events.TopicOptions{})
		test(t, c, client, address)
	})
}

func wantLastOffset(t *testing.T, c *broker.FakeCluster, want uint64) {
	t.Helper()
	if got, _ := c.State.View().Topic("t"); got.Last != want {
		t.Errorf("last offset: got %d, want %d", got.Last, want)
	}
}

func TestRefusalIsImmediateAndNotExecuted(t *testing.T) {
	withTopic(t, func(t *testing.T, c *broker.FakeCluster, _ *events.Client, address string) {
		b := c.Node("a").Broker
		defer b.Overload()()
		uri, _ := python.ParseURI("PYRO:" + broker.ObjectID + "@" + address)
		proxy := core.NewProxy(uri, core.ProxyOptions{Dial: c.Net.Dial})
		defer proxy.Close()
		start := time.Now()
		err := proxy.Call(t.Context(), "publish", nil, []any{"live", "t"}, largeEvent.Message)
		if !errors.Is(err, python.DaemonError) || core.OutcomeOf(err) != core.CallNotExecuted || time.Since(start) > 0 {
			t.Errorf("got %v (%v) after %v, want a DaemonError, not executed, at once", err, core.OutcomeOf(err), time.Since(start))
		}
		if s := b.Stats(); s.Refused != 1 || s.Published != 0 || s.WaitingBytes == 0 {
			t.Errorf("got %+v, want one refusal, no live event, and waiting bytes", s)
		}
		wantLastOffset(t, c, 0)
	})
}

func TestClientRetriesRefusals(t *testing.T) {
	for name, send := range map[string]func(context.Context, *events.Client) error{
		"Publish": func(ctx context.Context, c *events.Client) error { return c.Publish(ctx, "t", largeEvent.Message) },
		"Append": func(ctx context.Context, c *events.Client) error {
			_, err := c.Append(ctx, "t", largeEvent)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withTopic(t, func(t *testing.T, c *broker.FakeCluster, client *events.Client, _ string) {
				time.AfterFunc(2*time.Second, c.Node("a").Broker.Overload())
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := send(ctx, client); !errors.Is(err, events.ErrOverloaded) || core.OutcomeOf(err) != core.CallNotExecuted {
					t.Errorf("got %v (%v), want ErrOverloaded, not executed", err, core.OutcomeOf(err))
				}
				if err := send(t.Context(), client); err != nil {
					t.Error(err)
				}
				wantLastOffset(t, c, 1)
			})
		})
	}
}

func TestOverloadSparesOtherEvents(t *testing.T) {
	withTopic(t, func(t *testing.T, c *broker.FakeCluster, client *events.Client, _ string) {
		mustCreate(t, client, "object", events.TopicOptions{Settings: events.ObjectLog})
		defer c.Node("a").Broker.Overload()()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := client.Append(ctx, "object", largeEvent)
		if err := errors.Join(err, client.Publish(ctx, "t", "small"), client.Publish(ctx, "live", largeEvent.Message)); err != nil {
			t.Error(err)
		}
	})
}

func TestSlowLargeAppendIsSentOnce(t *testing.T) {
	withTopic(t, func(t *testing.T, c *broker.FakeCluster, client *events.Client, _ string) {
		var copies atomic.Int32
		c.Appended = func(*broker.FakeNode) {
			copies.Add(1)
			time.Sleep(3 * time.Second)
		}
		if _, err := client.Append(t.Context(), "t", largeEvent); err != nil || copies.Load() != 1 {
			t.Errorf("got %v and %d copies, want one", err, copies.Load())
		}
	})
}
